"""Replication from the primary datacenter to a secondary one: ACLs, config entries, CA roots.

The entry points are ``replication.SecondaryReplication`` and ``ca.SecondaryCa``, which reach the primary datacenter
through a ``primary.Primary``. ``state/own_data.py`` decides whether this datacenter is a secondary at all.
"""
