"""Scheduled snapshots (``snapshot agent``) and restore drills (``snapshot drill``).

The interface: ``snapshot_agent.SnapshotAgent`` and ``drill.run``.
"""
