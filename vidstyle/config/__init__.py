"""Settings, presets and the command-line flags derived from them.

- `settings`: the schema, with every default, limit and help text. Read this module first.
- `loading`: reads presets and TOML settings files, and describes invalid values.
- `object_names`: the names of the objects that `--select` can find.
- `flags`: converts between settings, command-line flags and Python keyword arguments.
"""
