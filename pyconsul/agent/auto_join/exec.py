"""Finds the addresses for ``exec=COMMAND`` by running the command and parsing its output."""

import ipaddress
import re
import shlex
import shutil
import socket
import subprocess
from collections.abc import Mapping, Sequence

from pyconsul.agent.auto_join.errors import DiscoveryError, reading
from pyconsul.codec.join_entry import program_of
from pyconsul.codec.text import decode_text
from pyconsul.system.oserrors import exec_error, exit_text

OUTPUT_BYTES_MAX = 256 * 1024

_LABEL = r"[A-Za-z0-9_-]{1,63}"
_WITH_PORT = re.compile(r"\[(.+)\](?::\d{1,5})?")
_HOST = re.compile(rf"{_LABEL}(?:\.{_LABEL})*\.?(?::\d{{1,5}})?")


def addresses(line: str) -> list[str]:
    """Runs the command line that follows ``exec=``, and returns the addresses that it prints."""
    program = program_of(line)
    words = output_of(_split(line), program).split()
    for number, word in enumerate(words, 1):
        if not is_address(word):
            raise DiscoveryError(f"word {number} that {program} printed is not an address")
    # A bare word counts only if it resolves. It could be part of a message, or a secret that the agent would log.
    found = [word for word in words if not re.fullmatch(_LABEL, word) or _resolves(word)]
    if words and not found:
        raise DiscoveryError(f"no word that {program} printed is an address or the name of a known host")
    return found


def _split(line: str) -> list[str]:
    """Splits a command line into arguments. As in Nomad, the whole command may be in quotes."""
    try:
        command = shlex.split(line)
        if len(command) == 1 and not shutil.which(command[0]):
            command = shlex.split(command[0])
    except ValueError:
        raise DiscoveryError("unbalanced quotes") from None
    if not command:
        raise DiscoveryError("the command is empty")
    return command


def _resolves(name: str) -> bool:
    try:
        # getaddrinfo would accept a plain number as an IP address.
        return not name.isdigit() and bool(socket.getaddrinfo(name, None))
    except OSError:
        return False


def is_address(word: str) -> bool:
    bracketed = _WITH_PORT.fullmatch(word)
    try:
        ipaddress.ip_address(bracketed[1] if bracketed else word)
    except ValueError:
        return _HOST.fullmatch(word) is not None
    return True


def output_of(command: Sequence[str], name: str, environ: Mapping[str, str] | None = None) -> str:
    """Runs a program and returns its stdout. Raises DiscoveryError, which calls the program ``name``."""
    try:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=environ)
    except OSError as error:
        raise DiscoveryError(exec_error(name, error)) from None
    with process:
        output = process.stdout.read(OUTPUT_BYTES_MAX + 1) if process.stdout else b""
        if len(output) > OUTPUT_BYTES_MAX:
            process.kill()
            raise DiscoveryError(f"{name} printed more than {OUTPUT_BYTES_MAX} bytes")
    if process.returncode:
        raise DiscoveryError(f"{name}: {exit_text(process.returncode)}. Run it by hand to see its messages")
    with reading(f"the output of {name}"):
        return decode_text(output)
