"""The list of modules that commands import lazily.

The long-running commands, the snapshot agent and the Docker plugin, preload them at start-up; see
``pyconsul.system.lazy_import``.
"""

OF_DAEMONS = (
    "ctypes",
    "difflib",
    "gc",  # weakref imports gc when the interpreter exits.
    "pyconsul.client.aio",
    "pyconsul.client.http.tls",
    "pyconsul.config.getifaddrs",
    "pyconsul.net.proxy",
    "pyconsul.system.text_files",
    "pyconsul_cli.hints",
    "pyconsul_cli.output",
    "shlex",
)
