"""Runs stylization jobs on files: validation, resuming, encoding, batches and clusters.

A *job* stylizes one input into one output, and keeps temporary files in a *workspace* directory.
The frames are stylized in *segments* (shots, or parts of long shots) and encoded in *chunks* (fixed
ranges of a shot's frames), which are finally joined. Read `run` first, and then `planning`.

- `run`: `stylize`, the entry point that runs a job from start to end.
- `job`, `validation`: the paths and settings of a job, and their checks.
- `preparation`, `stamps`: fix the render format, and notice when an input changes during the job.
- `planning`, `scans`, `fingerprint`, `layout`: find the shots, and which of them can be reused.
- `job_inputs`, `painting_files`: read the source, styles, masks and paintings.
- `tracked_masks`, `mask_directory`: track the selected objects, and save their masks.
- `segments`: stylizes the unfinished frames of each shot or segment.
- `workspace`, `own_files`, `disk`, `migration`: the directory, its files, and its older format.
- `frame_store`, `saving`, `checkpoints`: save the frames and state from which a job resumes.
- `encoder`, `chunks`, `chunk_records`: finish and encode the saved frames, then join the chunks.
- `batch`, `batch_inputs`, `provenance`: one job per input in a directory, unless it is done.
- `scheduler`: stylizes segments in parallel, on workers.
- `workers`, `local_workers`, `cluster`: their interface, local processes, and Ray tasks.
- `preview`, `contact_sheet`: write a sheet of presets, styles or shots.
"""
