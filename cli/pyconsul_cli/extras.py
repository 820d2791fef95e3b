"""Tells the user how to install an optional dependency when a command needs one that is missing."""

import os
import sys
lazy from types import TracebackType

from pyconsul_cli.command import CommandError


class needing_extra:
    """A context manager that turns the failed import of an optional dependency into a CommandError.

    ``package`` is the name to install, if that differs from the name of the missing module.
    """

    def __init__(self, package: str = "") -> None:
        self._package = package

    def __enter__(self) -> None: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, ModuleNotFoundError):
            package = self._package or (error.name or "").partition(".")[0]
            raise CommandError(f"Missing: {error.name}. Run {how_to_install(package)}") from error


def how_to_install(package: str) -> str:
    """Returns the pip or pipx command that installs ``package`` into this program's environment."""
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        return f"pipx inject {os.path.basename(sys.prefix)} {package}"
    # Use double quotes, since cmd.exe does not understand single quotes.
    python = f'"{sys.executable}"' if " " in sys.executable else sys.executable
    return f"{python} -m pip install {package}"
