"""A libnetwork plugin (network driver and IPAM driver) for multi-host overlay networks: one process per host.

It keeps its state in the KV store, and connects containers by VXLAN, optionally inside WireGuard. ``services``
registers labelled containers as services. The commands use ``daemon`` to run it, ``installation`` and ``cleanup`` to
install and remove it, and ``report``, ``diagnosis`` and ``dns_probe`` for its status. The design is in
docs/design/docker.md.
"""
