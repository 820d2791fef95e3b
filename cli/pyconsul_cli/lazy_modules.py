"""What commands import at first use. The snapshot agent and the Docker plugin preload it (system/lazy_import.py)."""

OF_DAEMONS = (
    "ctypes",
    "difflib",
    "gc",  # by weakref, at the exit
    "pyconsul.client.aio",
    "pyconsul.client.http.tls",
    "pyconsul.config.getifaddrs",
    "pyconsul.net.proxy",
    "pyconsul.system.text_files",
    "pyconsul_cli.hints",
    "pyconsul_cli.output",
    "shlex",
)
