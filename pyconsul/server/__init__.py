"""A Consul server without gossip and HTTP: Raft, leader duties, the Connect CA, token resolution, RPC between servers.

The interface: ``consensus_server.ConsensusServer``, which the agent runs with a ``config.ServerConfig``, and the
protocols in ``backend``, through which the HTTP API reads and writes. ``replication/`` drives the Raft core,
``leadership/`` runs on the leader only, ``secondary/`` replicates from the primary datacenter.
"""
