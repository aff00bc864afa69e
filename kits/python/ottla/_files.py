"""The files of a container. A child process gets those that its variables name, as copies in a private folder."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from ._image import refuse

# A path is a whole value, or a part of one as in `-Dkey=PATH`.
WORD = re.compile(r"""[^\s=,:"']+""")


def place_files(files: Mapping[str, bytes | Path], variables: Mapping[str, str], folder: Path) -> dict[str, str]:
    """Returns the KAFKA_* variables, with the path of each copy in place of its target."""
    own = {name: value for name, value in variables.items() if name.startswith("KAFKA_")}
    named = WORD.findall(" ".join(own.values()))
    copies: dict[str, str] = {}
    for target, source in files.items():
        if target not in named:
            refuse(f"the file `{target}`, whose path is in no KAFKA_* variable,")
        if isinstance(source, Path) and source.is_dir():
            refuse(f"the folder `{target}`")
        # Only the last name is kept, so that no target leads out of the folder.
        copy = folder / f"{len(copies)}-{Path(target).name}"
        copy.write_bytes(source.read_bytes() if isinstance(source, Path) else source)
        # A backslash would be an escape in a JAAS option.
        copies[target] = copy.as_posix()
    return {name: WORD.sub(lambda word: copies.get(word[0], word[0]), value) for name, value in own.items()}
