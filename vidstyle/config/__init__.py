"""Settings, presets and the flags derived from them. Read the schema in `sections` first."""
