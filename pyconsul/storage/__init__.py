"""Durable storage: the write-ahead log, the vote and snapshots. The only package that writes to the data directory.

The interface is ``raft_storage.RaftStorage``. Small files are written with ``text_file`` or ``files.replace_file``,
through ``file_queue``. ``files.Files`` is the file system, which tests replace; ``inspect`` dumps a log.
"""
