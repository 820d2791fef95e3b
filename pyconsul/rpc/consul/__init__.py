"""Serves Consul's own RPC and gRPC, for Consul's client agents and for the servers of other datacenters.

The interface is ``port.protocols``, which takes ``endpoints.RpcEndpoints``, and the method table ``methods.METHODS``.
The design is in docs/design/consul-rpc.md.
"""
