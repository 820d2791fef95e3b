"""A member of a gossip pool: drives the core in gossip/ with sockets, a timer and files.

The interface is ``pool.GossipPool``, configured by ``config.GossipConfig``. ``keys`` has the results of keyring
operations, and ``keyring_file`` stores the keys.
"""
