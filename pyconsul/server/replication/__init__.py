"""The driver of the Raft core (``raft/``): timers, network, disk and snapshots.

The interface: ``startup.open_stored`` loads core and state; ``raft_loop.RaftLoop`` runs them, with a
``disk_writer.DiskWriter`` and a ``snapshotter.Snapshotter``.
"""
