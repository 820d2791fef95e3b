"""Servers verify that they have the same state, and repair one that differs. Design: docs/design/verification.md.

The interface: ``verifier.Verifier``, with a ``repair.Repair``.
"""
