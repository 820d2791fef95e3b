"""The program ``pyconsul`` with a disk that hangs: its syncs wait while its data directory has the file ``hang``."""

import sys
import time
from pathlib import Path

from pyconsul.storage.files import Files
from pyconsul_cli.main import main

HANG = "hang"
_sync = Files.sync


def command(data_dir: Path) -> list[str]:
    return [sys.executable, __file__, str(data_dir / HANG), "agent"]


if __name__ == "__main__":
    marker = Path(sys.argv.pop(1))

    def sync(self: Files, handle: int) -> None:
        while marker.exists():
            time.sleep(0.05)
        _sync(self, handle)

    Files.sync = sync  # type: ignore[method-assign]
    sys.exit(main())
