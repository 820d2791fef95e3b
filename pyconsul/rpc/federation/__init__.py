"""WAN federation: sends requests to the servers of remote datacenters, in Consul's RPC.

The interface is ``forward.DatacenterForwarder`` for HTTP requests with ``?dc=``, and ``search.RemoteSearch`` for DNS,
the failover of prepared queries, the keyring and usage. The design is in docs/design/federation.md.
"""
