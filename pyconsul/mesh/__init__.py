"""The rules of the service mesh, without HTTP and IO.

The interface: ``config_kinds`` decodes and validates config entries, and ``service_kinds`` validates proxies and
gateways. ``chain_compiler`` and ``resolved_config`` compute what the entries mean for a service.
"""
