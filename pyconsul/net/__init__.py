"""Transports between agents, and the HTTP server. Nothing here knows what the messages mean.

- The server port: ``listener.Listener`` accepts, ``dial.Dialer`` connects, ``connection`` carries frames.
  ``sliced`` makes what accepted connections send wait for a time slice.
- On top of it: ``raft_transport.RaftTransport``, and pyconsul's own RPC (``method.Method``, ``rpc.RpcServer``,
  ``rpc_client.RpcClient``).
- For gossip: ``udp.UdpEndpoint`` and ``stream``.
- For every listener: ``tls.TlsServer``, and the limits of ``admission`` and ``buffer_budget``.
"""
