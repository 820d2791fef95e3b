"""Consul's data model: each stored record, and beside it the one table of its fields.

JSON, snapshot archives, MessagePack RPC and protobuf are derived from the tables (``codec.field_table``). A field that
a record has and its table lacks stops the import. Import from the modules: ``catalog``, ``kv``, ``session``, ``acl``,
``ca``, ``prepared_query``, ``autopilot``, ``config_entry`` and ``txn`` have the records (``Service``) and their
tables (``SERVICE``). This file imports nothing, so that commands start fast.

Modules with records do not import ``annotations`` from ``__future__``: msgspec would have to compile all of them when
an agent starts.
"""
