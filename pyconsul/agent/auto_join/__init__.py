"""Cloud auto-join: finds the addresses for ``provider=…`` and ``exec=…`` in ``retry_join``.

The agent imports only ``lookup``, which starts a process for the other modules.
"""
