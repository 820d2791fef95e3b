"""Optional dependencies, which only some commands need."""

from __future__ import annotations

import os
import sys

from pyconsul_cli.command import CommandError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import TracebackType


class needing_extra:
    """``with needing_extra():`` turns the import error of an optional dependency into a CommandError."""

    def __enter__(self) -> None: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, ModuleNotFoundError):
            package = (error.name or "").partition(".")[0]
            raise CommandError(f"Missing: {error.name}. Run {how_to_install(package)}") from error


def how_to_install(package: str) -> str:
    """The shell command that installs it into this program's environment."""
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        return f"pipx inject {os.path.basename(sys.prefix)} {package}"
    python = f'"{sys.executable}"' if " " in sys.executable else sys.executable  # cmd.exe knows no single quotes
    return f"{python} -m pip install {package}"
