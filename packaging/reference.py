"""Rewrites the generated part of the references: commands, configuration keys, metrics and Python.

Each page begins with text that is written by hand. All that follows ``MARKER`` comes from the declarations in the code.
The optional argument is another folder with these pages.
"""

import sys
from collections.abc import Callable
from pathlib import Path

import python_page

from pyconsul.config import reference as configuration
from pyconsul.telemetry import reference as metrics
from pyconsul_cli import reference as commands

FOLDER = Path(__file__).resolve().parent.parent / "docs" / "reference"
MARKER = "<!-- The rest of this page is written by `python3 dev.py reference`; do not edit. -->\n"

GENERATORS: dict[str, Callable[[], str]] = {
    "cli.md": commands.markdown,
    "configuration.md": configuration.reference,
    "metrics.md": metrics.reference,
    "python.md": python_page.page,
}


def main(folder: Path = FOLDER) -> None:
    for name, generate in GENERATORS.items():
        page = folder / name
        old = page.read_text(encoding="utf-8")
        head, marker, _ = old.partition(MARKER)
        if not marker:
            sys.exit(f"{page} lacks the line {MARKER}")
        new = f"{head}{MARKER}\n{generate()}"
        if new != old:
            page.write_text(new, encoding="utf-8", newline="\n")
            print(f"written: {page}")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
