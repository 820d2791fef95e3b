"""A Consul server without gossip and HTTP: Raft, leader duties, the Connect CA, token resolution, RPC between servers.

The agent gets a ``consensus_server.ConsensusServer`` from ``assembly.open_consensus_server``, and runs it. The HTTP API
reads and writes through the protocols in ``backend``. Each package below has one subject, which its docstring names.
"""
