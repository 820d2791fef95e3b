"""The stored data as plain records: keys, sessions, nodes, services, checks.

These modules do not import ``annotations`` from ``__future__``: msgspec would have to compile all of them when an agent
starts.
"""
