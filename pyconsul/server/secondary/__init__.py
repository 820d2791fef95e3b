"""Replication from the primary datacenter to a secondary one: ACLs, config entries, CA roots.

The interface: ``replication.SecondaryReplication`` and ``ca.SecondaryCa``, which call a ``primary.Primary``.
``state/own_data.py`` decides whether this datacenter is a secondary at all.
"""
