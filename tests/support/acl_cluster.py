"""The management token, for tests/process/longest_steps.py."""

from tests.kit.processes import MANAGEMENT

__all__ = ["MANAGEMENT"]
