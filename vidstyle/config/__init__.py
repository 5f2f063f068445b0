"""Settings, presets and the command-line flags derived from them.

- `sections`: the schema, with every default, range and help text. Read this module first.
- `settings`: the values of a job, and what follows from their combination.
- `fields`, `values`, `parsing`: how a setting is declared, the types of values, and their checks.
- `shot_looks`: which entry of the setting `shots` belongs to a shot.
- `loading`: reads presets and TOML settings files, and describes invalid values.
- `object_names`: the names of the objects that `--select` can find.
- `flags`: converts between settings, command-line flags and Python keyword arguments.
"""
