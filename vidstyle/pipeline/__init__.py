"""Jobs: validation, workspace, compositing, batches and clusters."""
