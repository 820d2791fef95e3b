"""Cross-datacenter forwarding: sends a request with ``?dc=`` to that datacenter's servers by Consul's RPC, and renders
the reply as HTTP.

The interface is ``forward``; ``search`` runs DNS lookups and prepared queries in remote datacenters.
"""
