"""An HTTP/1.1 server that knows nothing of what it serves.

The interface: ``server.HttpServer`` serves a ``server.Application``, which turns a ``request.Request`` into one of the
responses of ``response``, within ``settings.ServerSettings``. Inside, ``connection`` is the sans-IO state machine and
``protocol`` its asyncio driver.
"""
