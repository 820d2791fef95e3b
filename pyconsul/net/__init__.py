"""The network layer: transports between agents, the HTTP server, and clients for external servers (``outbound``).

The transports carry messages without knowing what they mean.

- On the server port, ``listener.Listener`` accepts connections, ``dial.Dialer`` opens them, and ``connection`` carries
  frames. ``sliced`` limits the share of the event loop spent on input from accepted connections.
- Built on these are ``raft_transport.RaftTransport`` and pyconsul's own RPC (``method.Method``, ``rpc.RpcServer``,
  ``rpc_client.RpcClient``).
- Gossip uses ``udp.UdpEndpoint`` and ``stream``.
- Listeners share ``tls.TlsServer``, and the limits of ``admission`` and ``buffer_budget``.
"""
