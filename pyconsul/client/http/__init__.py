"""A small blocking client for the HTTP API that starts fast (docs/decisions/0008-command-line-client.md).

The interface: ``client.Client``, ``settings.Settings``, ``environment.resolve``, ``watch.Watch`` and ``errors``.
"""
