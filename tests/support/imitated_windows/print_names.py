"""Prints what this Python has of the modules that differ between systems. On Windows, that is ``names.json``."""

import json
import sys
from importlib import import_module
from importlib.util import find_spec

names = {
    module: " ".join(name for name in dir(import_module(module)) if not name.startswith("_"))
    for module in ("errno", "mmap", "os", "select", "signal", "socket", "time")
}
missing = sorted(name for name in sys.stdlib_module_names if not name.startswith("_") and find_spec(name) is None)
print(json.dumps({**names, "missing modules": " ".join(missing)}, indent=2))
