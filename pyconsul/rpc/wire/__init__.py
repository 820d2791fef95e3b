"""The transport of Consul's RPC, without its methods.

The interface: ``calls`` and ``argument`` encode and decode calls, ``yamux`` multiplexes streams, ``client`` and
``grpc_client`` call one server, and ``router`` chooses a server of a remote datacenter.
"""
