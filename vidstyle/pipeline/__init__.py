"""Runs stylization jobs on files: validation, resuming, encoding, batches and clusters.

A *job* stylizes one input into one output, and keeps temporary files in a *workspace* directory.
The frames are stylized in *segments* (shots, or parts of long shots) and encoded in *chunks* (fixed
ranges of frames), which are finally joined. Read `run` first.

- `run`: `stylize`, the entry point that runs a job from start to end.
- `job`, `validation`: the paths and settings of a job, and their checks.
- `preparation`, `stamps`: fix the render format, and notice when an input changes during the job.
- `fingerprint`: decides whether a job can resume an earlier run.
- `job_inputs`, `tracked_masks`, `painting_files`: read the source, styles, masks and paintings.
- `segments`: stylizes the unfinished frames of each shot or segment.
- `workspace`, `saving`, `checkpoints`: save the frames and state from which a job resumes.
- `own_files`: which files of a workspace a job may delete.
- `encoder`, `chunks`: finish and encode the saved frames, then verify and join the chunks.
- `batch`, `batch_inputs`, `provenance`: one job per input in a directory, unless it is done.
- `scheduler`: stylizes segments in parallel, on workers.
- `workers`, `local_workers`, `cluster`: their interface, local processes, and Ray tasks.
- `preview`: writes a contact sheet of presets or styles.
"""
