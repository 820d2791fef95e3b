"""The agent's local state: stores its services and checks, runs the checks, and syncs them to the catalog.

The interface is ``services.LocalServices``, with ``state.LocalState`` and ``definitions.CheckDefinition``. ``cluster``
says what it needs of the cluster. The package also holds an agent's user events (``events``), leaf certificates
(``leaf_certificates``) and ACL tokens (``agent_tokens``).
"""
