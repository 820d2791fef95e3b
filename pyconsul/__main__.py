"""Runs the command line interface for ``python -m pyconsul``."""

import sys

from pyconsul_cli.main import main

if __name__ == "__main__":
    sys.exit(main())
