"""A server agent or client agent as one process: wires all other packages together, handles signals and reloads.

The interface: ``main.run`` for ``pyconsul agent``, ``embedded.Server`` for other programs, and ``validation.check_all``
for ``pyconsul validate``. ``server_agent`` and ``client_agent`` extend ``member_agent``, which starts and stops the
parts.
"""
