"""A server agent or client agent as one process: wires all other packages together, handles signals and reloads.

The interface: ``main.run`` for ``pyconsul agent``, ``embedded.Server`` for other programs, and ``validation.check_all``
for ``pyconsul validate``. ``open_server`` and ``open_client`` create an agent's parts in the order of their
dependencies. ``member_agent``, which ``server_agent`` and ``client_agent`` extend, starts and stops them.
"""
