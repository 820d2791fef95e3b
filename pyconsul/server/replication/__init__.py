"""The driver of the Raft core (``raft/``), which supplies it with timers, network, disk and snapshots.

``startup.open_stored`` loads the core and the state machine from disk. ``raft_loop.RaftLoop`` then runs them, with the
help of a ``disk_writer.DiskWriter`` and a ``snapshotter.Snapshotter``.
"""
