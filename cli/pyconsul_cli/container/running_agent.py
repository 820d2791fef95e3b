"""Finds the agent among the container's processes and works out how to connect to it, for the image's health check."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from pyconsul.codec.go_flags import FlagError
from pyconsul.config.addresses import ListenAddress, is_any
from pyconsul.config.build import read
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError
from pyconsul_cli.container import READY, surroundings

ENTRY_POINT = "/usr/libexec/pyconsul-entry-point"
PYTHON = "/usr/lib/pyconsul/bin/python"


class NothingToAsk(Exception):
    """The health check has no agent that it can query. The message gives the reason."""


def is_starting(running: Mapping[Path, Sequence[str]]) -> bool:
    """Returns whether the container's entry point is still running and no agent has started yet.

    This phase may be long if a derived image adds steps to the entry point script.
    """
    if any(agent_flags(words) is not None for words in running.values()):
        return False
    return any(_is_entry_point(int(process.name), words) for process, words in running.items())


def _is_entry_point(pid: int, words: Sequence[str]) -> bool:
    if words[0] == "/bin/sh" and "".join(words[1:2]).endswith("docker-entrypoint.sh"):
        with suppress(ProcessLookupError):
            # A background job of the script has the same command line, but is not a session leader.
            return os.getsid(pid) == pid
    return words[0] == PYTHON and ENTRY_POINT in words


def configuration(running: Mapping[Path, Sequence[str]]) -> tuple[int, RuntimeConfig]:
    """Returns the PID and the configuration of the agent among the ``running`` processes.

    Also changes into the agent's working directory, so that relative paths resolve. Raises NothingToAsk if no agent
    runs, or its configuration cannot be read.
    """
    for process, words in running.items():
        if (flags := agent_flags(words)) is None:
            continue
        # The working directory of another user's process is inaccessible. It is normally the container's default one,
        # and so the same as ours, unless a script has changed it.
        with suppress(OSError):
            os.chdir(process / "cwd")
        try:
            return int(process.name), read(flags)
        except (FlagError, ConfigError) as error:
            raise NothingToAsk(f"the agent's configuration cannot be read: {error}") from error
    raise NothingToAsk("no agent runs in this container")


def command_lines(proc: Path = Path("/proc")) -> Iterator[tuple[Path, list[str]]]:
    """Yields the /proc directory and the command line of each process in this container.

    With ``--pid host``, other processes are visible too. They are recognised by their different mounts, and skipped.
    """
    mounts = (proc / "self/mountinfo").read_bytes()
    for process in sorted(proc.glob("[0-9]*"), key=lambda path: int(path.name)):
        with suppress(OSError):  # The process may have exited in the meantime.
            if (process / "mountinfo").read_bytes() == mounts:
                yield process, os.fsdecode((process / "cmdline").read_bytes()).rstrip("\0").split("\0")


def agent_flags(words: Sequence[str]) -> list[str] | None:
    """Returns the flags in an agent's command line, or None if ``words`` is not an agent's command line.

    Where the agent cannot change its process title, the command line begins with the Python interpreter.
    """
    program, *rest = (words[2:] or words) if words[0] == PYTHON else words
    return rest[1:] if os.path.basename(program) in surroundings.PROGRAMS and rest[:1] == ["agent"] else None


def client_settings(config: RuntimeConfig) -> dict[str, str]:
    """Returns the CONSUL_* environment variables for connecting to the agent, with absolute paths.

    Raises NothingToAsk if the agent's configuration leaves no way to query its readiness.
    """
    if READY.startswith(config.http.block_endpoints):
        raise NothingToAsk(f"http_config.block_endpoints blocks {READY}")
    if config.addresses.http:
        return {"CONSUL_HTTP_ADDR": _url("http", config.addresses.http[0])}
    tls = config.tls.https
    https = [address for address in config.addresses.https if not address.unix]
    if not https:
        raise NothingToAsk("the agent has no HTTP API, and no port for HTTPS")
    # Skipping TLS verification is safe: the address is this container's own, and no secret is sent.
    settings = {"CONSUL_HTTP_ADDR": _url("https", https[0]), "CONSUL_HTTP_SSL_VERIFY": "false"}
    if tls.verify_incoming:
        if not os.access(tls.key_file, os.R_OK):
            raise NothingToAsk("HTTPS needs a client certificate, and the agent has none in a file")
        settings["CONSUL_CLIENT_CERT"] = os.path.abspath(tls.cert_file)
        settings["CONSUL_CLIENT_KEY"] = os.path.abspath(tls.key_file)
    return settings


def _url(scheme: str, address: ListenAddress) -> str:
    if address.unix:
        return f"unix://{os.path.abspath(address.host)}"
    loopback = "::1" if ":" in address.host else "127.0.0.1"
    return f"{scheme}://{ListenAddress(loopback, address.port) if is_any(address.host) else address}"
