"""Consul's data model: each stored record, together with the table that declares its fields.

The encodings for JSON, snapshot archives, MessagePack RPC and protobuf are derived from these field tables
(``codec.field_table``). If a record has a field that its table lacks, importing the module fails.

Import from the modules: ``catalog``, ``kv``, ``session``, ``acl``, ``ca``, ``prepared_query``, ``autopilot``,
``config_entry`` and ``txn`` have the records (such as ``Service``) and their tables (``SERVICE``). This file imports
nothing, so that commands start fast.
"""
