"""The agent's configuration: reads files and flags, and returns validated, typed values.

The interface is ``build.load``, which returns a ``runtime_config.RuntimeConfig`` made of the ``sections``. ``keys`` and
``flags`` list what can be set, ``reload`` compares two configurations, and ``tls_context`` creates TLS contexts.
"""
