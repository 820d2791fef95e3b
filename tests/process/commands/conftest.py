"""Commands that start programs, or that need a process of their own."""

from tests.unit.cli.conftest import agent, environ, run

__all__ = ["agent", "environ", "run"]
