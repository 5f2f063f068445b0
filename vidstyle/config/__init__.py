"""Settings, presets and the command-line flags derived from them."""
