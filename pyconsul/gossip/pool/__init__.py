"""A member of a gossip pool: connects the core in gossip/ with sockets, a timer and files."""
