"""The hint for an HTTP connection that was refused because the cluster is secured, and serves only HTTPS."""

import os
from itertools import chain
from pathlib import Path
from shlex import quote

from pyconsul.client.http import error_texts
from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.hidden_keys import has_acls
from pyconsul.client.http.settings import Settings
from pyconsul.codec.host_port import join_host_port
from pyconsul.system.windows import IS_WINDOWS
from pyconsul_cli.secured_files import HTTPS_PORT, SHELL
from pyconsul_cli.terminal import INDENT

HTTP_PORT = 8500
TIMEOUT_SECONDS = 1.0
SCRIPTS = ("use.sh", "*/use.sh", "*/secured/use.sh")
"""Glob patterns for the ``use.sh`` of ``secure`` and ``cluster up -secure``, relative to the working directory."""
HEADS = (b"# Lets the commands of this shell use the cluster", b'# Made by "pyconsul secure"')


def of_secured_cluster(settings: Settings, nobody_listens: str) -> str:
    """Returns a hint on how to connect to a secured cluster, or "" if there is no sign of such a cluster.

    The signs are an agent on the HTTPS port, and shell scripts from ``pyconsul secure``. If only scripts are found, the
    hint begins with ``nobody_listens``, the usual hint for a refused connection.
    """
    if settings.scheme != "http" or settings.port != HTTP_PORT:
        return ""
    url = f"https://{join_host_port(settings.host, HTTPS_PORT)}"
    scripts = "".join(f"\n{INDENT}. {quote(script)}" for script in _scripts())
    if not _serves_https(url):
        return f"{nobody_listens} To use the secured cluster whose files are here:{scripts}" if scripts else ""
    found = f"No agent listens at this address, but one serves HTTPS at port {HTTPS_PORT}."
    if scripts:
        return f"{found} To use a secured cluster:{scripts}"
    return f"{found} Run '. secured/use.sh' from pyconsul secure, or give -http-addr={quote(url)} and -ca-file."


def _serves_https(url: str) -> bool:
    """Returns whether an agent serves HTTPS at ``url``. Sends no token, because the certificate is not verified."""
    with Client(Settings(url)) as client:
        client.settings.verify = False
        client.timeout_s = TIMEOUT_SECONDS
        try:
            return has_acls(client.request("GET", "/v1/status/leader"))
        except ClientError as error:
            return error_texts.TLS_REFUSED.matches(error)  # The agent requires a client certificate.


def _scripts() -> list[str]:
    """Returns the paths of the shell scripts from ``pyconsul secure`` that set the variables for a secured cluster.

    Only scripts owned by this user or root are returned, since the hint tells the user to run them.
    """
    if IS_WINDOWS:  # Windows shells cannot run these scripts.
        return []
    found = []
    for path in chain(*(sorted(Path().glob(pattern)) for pattern in SCRIPTS), [Path("/", SHELL)]):
        try:
            if path.is_file() and path.stat().st_uid in (0, os.getuid()) and path.read_bytes().startswith(HEADS):
                found.append(str(path) if path.is_absolute() or _is_plain(path) else f"./{path}")
        except OSError:
            continue  # The path may be in another user's unreadable folder.
    return [name for name in found if name.isprintable()]


def _is_plain(path: Path) -> bool:
    """Returns whether a shell can source the relative path without a leading "./".

    A shell searches PATH for a name without a slash, and takes a leading dash for an option.
    """
    return len(path.parts) > 1 and not path.parts[0].startswith("-")
