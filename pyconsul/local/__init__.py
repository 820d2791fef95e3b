"""The agent's local state: stores its services and checks, runs the checks, and syncs them to the catalog.

The interface is ``services.LocalServices``, with ``state.LocalState`` and ``definitions.CheckDefinition``. Also local
to an agent: user events (``events``), leaf certificates (``leaf_certificates``) and its tokens (``agent_tokens``).
"""
