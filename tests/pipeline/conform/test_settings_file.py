"""The new settings file has the new positions, and each comment stays with its entry."""

import tomllib

import pytest

from vidstyle import UsageError
from vidstyle.pipeline.conform.positions import Moves
from vidstyle.pipeline.conform.settings_file import write_moved_file

MOVES = Moves({"1f": [], "2f": ["20f", "21f"], "3f": ["30f"]}, [])
TABLES = """\
# The film

# the dog
[[shots]]
at = '1f'
# still the dog

# the bird
[[shots]]  # blue
at = '2f'  # its start
seed = 2
# the city
[[shots]]
at = '3f'
"""
BIRD = '\n# the bird\n[[shots]]  # blue\nat = "{}"  # its start\nseed = 2\n'
INLINE = """\
shots = [
  # the dog
  {at = '1f'},  # still the dog
  # the city
  {at = '3f'},
  {at = '2f'}  # the bird
]
seed = 1
"""


def move(directory, text, encoding="utf-8", moves=MOVES):
    file = directory / "looks.toml"
    file.write_bytes(text.encode(encoding))
    return write_moved_file(file, moves, "old", "new").read_bytes().decode()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_comments_stay_with_their_tables(tmp_path, encoding, newline):
    expected = "# The film\n" + BIRD.format("20f") + BIRD.format("21f")
    expected += '# the city\n[[shots]]\nat = "30f"\n'
    text = TABLES.rstrip().replace("\n", newline)
    assert move(tmp_path, text, encoding) == expected.replace("\n", newline)


def test_comments_stay_with_their_inline_tables(tmp_path):
    assert move(tmp_path, INLINE).splitlines()[1:-2] == [
        "  # the city",
        '  {at = "30f"},',
        '  {at = "20f"},  # the bird',
        '  {at = "21f"},  # the bird',
    ]


@pytest.mark.parametrize(
    "text",
    [
        "shots = [{at = '1f'}, {at = '2f', style = ['a.jpg', 'b.jpg']}]",
        "cuts = ['5f']\nshots = [{at = '1f'},\n  {at = '2f'}]",
        "[[ 'shots' ]]\n'at' = '2f'\nstyle = [\n  'a.jpg',  # first\n  'b.jpg',\n]",
        "description = '''\n[[shots]]\n'''\n[[shots]]\nat = '2f'\n[[shots]]\nat = '1f'",
    ],
)
def test_every_form_gets_its_positions_and_cuts(tmp_path, text):
    values = tomllib.loads(move(tmp_path, text, moves=MOVES._replace(cuts=["9f"])))
    assert [entry["at"] for entry in values["shots"]] == ["20f", "21f"]
    assert values["cuts"] == ["9f"]


def test_file_that_cannot_be_rewritten_is_named(tmp_path):
    text = "[[shots]]\nat = '1f'\n[description]\ntext = 'mine'\n"
    with pytest.raises(UsageError, match=r"cannot move the positions in .*looks\.toml"):
        move(tmp_path, text)
