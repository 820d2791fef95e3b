"""The program ``pyconsul`` with bugs in its state machine, for tests/process/servers/test_wrong_data.py.

A write of the key ``poison`` raises an exception, half way. While the file that FORGETFUL of the environment names
exists, writes of keys and deletions of ACL records have no effect. It runs a release whose folder is in PYTHONPATH.
"""

import os
import sys
from pathlib import Path

from pyconsul.state.fsm.commands import AclDelete, KVSet
from pyconsul_cli.main import main

FORGETFUL = Path(os.environ["FORGETFUL"])
_set, _delete = KVSet.apply, AclDelete.apply


def set_key(self, index, store):
    if FORGETFUL.exists():
        return True
    _set(self, index, store)
    if self.key == b"poison":
        raise KeyError(self.value)
    return True


KVSet.apply = set_key
AclDelete.apply = lambda self, index, store: FORGETFUL.exists() or _delete(self, index, store)
sys.exit(main())
