"""Compares what a command or an example prints with the output that a page of the manual shows for it."""

import re
from pathlib import Path

from pyconsul.testing.processes import wait_for

PROMPT = re.compile(r"^(?:\w*\$|#) ", re.MULTILINE)
"""``$ ``, root's ``# ``, or a prompt with the name of a host, such as ``docker1$ ``."""


def commands_with_output(block: str) -> list[tuple[str, str]]:
    """Each command of a block that begins with a prompt, and the output below it. A backslash continues a command."""
    commands = PROMPT.split(block.replace("\\\n", " "))[1:]
    return [(line, output) for line, _, output in (each.partition("\n") for each in commands)]


def is_shown(printed: str, shown: str) -> bool:
    """Whether a page's output ``shown`` describes the text ``printed``.

    ``…`` stands for any text within a line; alone in its line, it stands for any number of lines. Empty lines and the
    width of spaces do not count, because the columns of a table depend on names and addresses.
    """
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n" for line in _lines(shown)
    )
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in _lines(printed))) is not None


def assert_shown(printed: str, shown: str, what: str) -> None:
    assert is_shown(printed, shown), f"{what}\nprints:\n{printed}\nbut the page shows:\n{shown}"


def wait_until_shown(log: Path, shown: str, what: str) -> None:
    """Waits until a running command has written to ``log`` what the page shows."""

    def has_printed() -> bool:
        assert_shown(log.read_text(encoding="utf-8", errors="replace"), shown, what)
        return True

    wait_for(f"the output of {what}", has_printed)


def _lines(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]
