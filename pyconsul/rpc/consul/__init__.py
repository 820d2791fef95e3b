"""Serves Consul's RPC and gRPC methods, to its client agents and to servers of other datacenters.

Most methods are translated to an HTTP endpoint. The interface: ``port.protocols`` gives the listeners, ``endpoints``
connects them to the API, and ``methods`` has the table of methods.
"""
