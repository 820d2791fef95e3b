"""The lazily imported modules that the snapshot agent and the Docker plugin preload at start-up.

These two commands run for a long time, during which an upgrade may replace the modules' files; see
``pyconsul.system.lazy_import``.
"""

OF_DAEMONS = (
    "ctypes",
    "difflib",
    "gc",  # weakref imports gc when the interpreter exits.
    "pyconsul.client.aio",
    "pyconsul.client.http.tls",
    "pyconsul.codec.url",
    "pyconsul.config.getifaddrs",
    "pyconsul.net.proxy",
    "pyconsul.system.text_files",
    "pyconsul_cli.hints",
    "pyconsul_cli.output",
    "shlex",
)
