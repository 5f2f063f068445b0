"""The function and the types with which `config.sections` declares a setting and its flag."""

from typing import Any, Literal, NamedTuple

from pydantic import BaseModel, ConfigDict, Field

type Need = Literal[
    "files",
    "full run",
    "video input",
    "video output",
    "video",
    "mask",
    "visible input",
    "style schedule",
    "colour transfer",
    "saliency",
    "image pyramid",
    "published method",
    "temporal loss",
]
"""A condition without which a setting has no effect.

`Stylizer` has no *files*, and `--preview` is no *full run*; both refuse a setting that needs more.
Any other unmet need causes only a warning. Either the input or the output can be the *video*.
"""

type Stage = Literal["frames", "finishing", "encoding", "nothing"]
"""The first stage that a job repeats after a setting has changed: stylizing the frames, compositing
them, encoding them, or none."""


class FlagInfo(NamedTuple):
    """The metadata of one setting, from which its flag, its checks and its documentation follow."""

    section: type[BaseModel]
    """The base class of `Settings` that defines the setting."""
    keyword: str
    """Name of the field, of the keyword argument and of the key in a file: `style_scale`."""
    flag: str
    """Command-line flag, such as `--style-scale`."""
    default: Any
    is_list: bool
    """Whether the setting takes several values."""
    help: str
    is_stable: bool = True
    """Whether the setting is kept until the next major release."""
    needs: tuple[Need, ...] = ()
    """Conditions under which the setting acts. `warn_about_ignored` says how to meet them."""
    affects: Stage = "frames"
    """The first stage whose result depends on the setting; see `config.recorded`."""
    is_look: bool = True
    """Whether single shots can have their own value. False for any setting that needs *files*."""
    has_flag: bool = True
    """Whether the command has a flag for the setting."""
    has_bare_flag: bool = False
    """Whether the flag without a number stands for the amount 1."""
    has_single_values: bool = False
    """Whether the flag is repeated for each value of a list, so that STYLE can follow the flag."""
    metavar: str = ""
    """Name of the flag's value in the help. By default, the last word of the keyword."""


def setting(default: Any, help: str, **properties: Any) -> Any:
    """Defines a setting: a pydantic field that carries the metadata of a `FlagInfo`.

    Args:
        **properties: fields of `FlagInfo`, such as `is_stable=False`, and constraints of pydantic's
            `Field`, such as `ge=0`.
    """
    metadata = {name: properties.pop(name) for name in FlagInfo._fields if name in properties}
    if "files" in metadata.get("needs", ()):
        metadata["is_look"] = False
    return Field(default, json_schema_extra={"help": help, **metadata}, **properties)


class Section(BaseModel):
    """Base class of the settings: immutable, and rejects unknown keys, infinity and NaN."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


def to_flag(keyword: str) -> str:
    """Returns the command-line flag for a keyword: `--style-scale` for `style_scale`."""
    return "--" + keyword.replace("_", "-")
