"""The program ``pyconsul`` with a bug that makes its state differ: it ignores writes of keys below ``dropped/``."""

import sys

from pyconsul.state.fsm.commands import KVSet
from pyconsul.state.store import Store
from pyconsul_cli.main import main

COMMAND = (sys.executable, __file__, "agent")
_apply = KVSet.apply


def apply(self: KVSet, index: int, store: Store) -> bool:
    return self.key.startswith(b"dropped/") or _apply(self, index, store)


if __name__ == "__main__":
    KVSet.apply = apply  # type: ignore[method-assign]
    sys.exit(main())
