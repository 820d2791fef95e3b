"""``exec=COMMAND``: the addresses that a program prints."""

from __future__ import annotations

import ipaddress
import re
import shlex
import subprocess
from collections.abc import Mapping, Sequence

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.codec.join_entry import EXEC, program_of
from pyconsul.system.oserrors import exec_error, exit_text

OUTPUT_BYTES_MAX = 256 * 1024

_LABEL = r"[A-Za-z0-9-]{1,63}"
_WITH_PORT = re.compile(r"\[(.+)\](?::\d{1,5})?")
_HOST = re.compile(rf"localhost|{_LABEL}(?:\.|(?:\.{_LABEL})+\.?)?:\d{{1,5}}|{_LABEL}(?:\.|(?:\.{_LABEL})+\.?)")
"""A name needs a dot or a port. Otherwise, any word of a message or a secret would be logged and sent to DNS."""


def addresses(entry: str) -> list[str]:
    try:
        command = shlex.split(entry.removeprefix(EXEC))
    except ValueError:
        raise DiscoveryError("unbalanced quotes") from None
    if not command:
        raise DiscoveryError("the command is empty")
    words = output_of(command, program_of(entry)).decode(errors="replace").split()
    for number, word in enumerate(words, 1):
        if not is_address(word):
            raise DiscoveryError(f"word {number} that {program_of(entry)} printed is not an address")
    return words


def is_address(word: str) -> bool:
    bracketed = _WITH_PORT.fullmatch(word)
    try:
        ipaddress.ip_address(bracketed[1] if bracketed else word)
    except ValueError:
        return _HOST.fullmatch(word) is not None
    return True


def output_of(command: Sequence[str], name: str, environ: Mapping[str, str] | None = None) -> bytes:
    """The stdout of a program. ``name``: what errors call it."""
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
    return output
