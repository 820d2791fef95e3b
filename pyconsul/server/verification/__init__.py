"""Servers verify that they have the same state, and repair one that differs. Design: docs/design/verification.md.

The entry point is ``verifier.Verifier``, which uses a ``repair.Repair`` to quarantine and repair this server.
"""
