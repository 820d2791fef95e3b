"""Durable storage: the write-ahead log, the vote and snapshots. Other packages write the data directory through it.

The interface is ``raft_storage.RaftStorage``. Small files are written with ``text_file`` or ``files.replace_file``,
through ``file_queue`` if they have several writers. ``files.Files`` is the file system, which tests replace;
``inspect`` dumps a log.
"""
