"""The directory of a job's temporary files, and the stores in it."""
