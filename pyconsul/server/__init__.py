"""A Consul server without gossip and HTTP: Raft, leader duties, the Connect CA, token resolution, RPC between servers.

The agent runs a ``consensus_server.ConsensusServer`` with a ``config.ServerConfig``. The HTTP API reads and writes
through the protocols in ``backend``. Each package below has one subject, which its docstring names.
"""
