"""Reads the declarations of structs in Consul's source."""

import re
from collections.abc import Iterator
from pathlib import Path


def package_text(folder: Path) -> str:
    """The code of a Go package, without tests, comments and struct tags."""
    files = (file for file in sorted(folder.glob("*.go")) if not file.name.endswith("_test.go"))
    return re.sub(r"`[^`\n]*`|//.*", "", "".join(file.read_text() for file in files))


class GoStructs:
    """The structs of one package."""

    def __init__(self, folder: Path) -> None:
        text = package_text(folder)
        self.structs = dict(re.findall(r"^type (\w+) struct \{\n(.*?)^\}", text, re.M | re.S))
        self._aliases = dict(re.findall(r"^type (\w+) ([\w\[\]*]+)\s*$", text, re.M))

    def fields(self, struct: str) -> Iterator[tuple[str, str]]:
        """Names and types, those of embedded structs included. ``EnterpriseMeta`` has none outside of Enterprise."""
        for *names, kind in filter(None, map(str.split, self.structs.get(struct, "").replace(",", "").splitlines())):
            if not names:
                yield from self.fields(kind)
            yield from ((name, self._aliases.get(kind, kind).replace("*", "")) for name in names)
