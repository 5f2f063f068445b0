"""Runs stylization jobs on files. Read `run` first, and then `plan.planning`.

A *job* stylizes one input into one output, and keeps temporary files in a *workspace* directory.
The frames are stylized in *segments* (shots, or parts of long shots) and encoded in *chunks* (fixed
ranges of a shot's frames), which are finally joined.
"""
