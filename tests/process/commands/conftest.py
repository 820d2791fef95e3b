"""Commands that start programs, or that need a process of their own."""

from tests.unit.cli.conftest import agent, run

__all__ = ["agent", "run"]
