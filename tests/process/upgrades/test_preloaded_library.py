"""After the preload, Python's own library imports nothing, so an upgrade may replace a package's Python."""

import subprocess
import sys

PROGRAM = """
import asyncio, datetime, logging, pathlib, sys, warnings
from pyconsul.system.lazy_import import preload

preload((), logging.getLogger())
loaded = set(sys.modules)
try:
    {}.itemz
except AttributeError:
    logging.exception("a traceback with a suggestion")
warnings.warn("a warning")
datetime.datetime.strptime("2027", "%Y")
list(pathlib.Path().glob("*.hcl"))
asyncio.run(asyncio.to_thread("ü".encode, "idna"))
print(*sorted(sys.modules.keys() - loaded))
"""


def test_tracebacks_warnings_times_globs_and_threads_import_nothing_after_the_preload():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True).split() == []
