"""Cloud auto-join: finds the addresses for ``provider=…`` and ``exec=…`` in ``retry_join``.

The agent uses only ``lookup``, which runs the providers' modules in a child process.
"""
