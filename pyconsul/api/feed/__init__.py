"""Delivers the change feed, the changes made by each Raft log entry, to subscribers in any wire format.

Other packages use the modules ``publisher`` and ``subscriber``.
"""
