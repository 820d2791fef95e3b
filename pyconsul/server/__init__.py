"""A Consul server without gossip and HTTP: Raft, leader duties, the Connect CA, token resolution, RPC between servers.

The agent runs a ``consensus_server.ConsensusServer`` with a ``config.ServerConfig``. The HTTP API reads and writes
through the protocols in ``backend``. ``replication/`` drives the Raft core, ``leadership/`` has the leader's duties,
and ``secondary/`` replicates from the primary datacenter.
"""
