"""hanging_disk_agent.py with short intervals of metrics. It also ignores the key ``dropped/DATA_DIR``."""

import runpy
import sys
from pathlib import Path

from pyconsul.agent import telemetry
from pyconsul.state.fsm.commands import KVSet

if __name__ == "__main__":
    dropped, apply = f"dropped/{Path(sys.argv[1]).parent.name}".encode(), KVSet.apply
    KVSet.apply = lambda self, index, store: self.key == dropped or apply(self, index, store)
    telemetry.INTERVAL_SECONDS = 0.5
    runpy.run_path(str(Path(__file__).with_name("hanging_disk_agent.py")), run_name="__main__")
