"""Loads the package ``pyconsul`` of the distribution pyconsul-client from the folder beside this file.

Python prefers a package to a module of the same name, so this file has no effect while pyconsul-server is installed.
"""

import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec
from pathlib import Path

spec = PathFinder.find_spec("pyconsul", [str(Path(__file__).with_name("pyconsul_client"))])
package = sys.modules["pyconsul"] = module_from_spec(spec)
spec.loader.exec_module(package)

# So that ``help(pyconsul)`` and ``from pyconsul import *`` do not ask for what only pyconsul-server has.
package.__all__.remove("Server")
package.__dir__ = package.__all__.copy
