"""Restores the process name, command line and environment with which the user started this program.

The Python interpreter, and perhaps a launcher script, change them at start-up. Restoring them needs Linux's ``/proc``,
except for an environment that the launcher script has saved. If ``/proc`` is missing or inaccessible, the program runs
with the changed values.
"""

import os
import sys
lazy from binascii import a2b_base64

COERCED_LOCALES = ("C.UTF-8", "C.utf8", "UTF-8")
"""What Python writes into ``LC_CTYPE`` when it starts in the locale C (PEP 538)."""

_ARG_START = 45
"""The index of ``arg_start`` among the fields behind the name in ``/proc/self/stat``. ``arg_end`` follows."""


def restore_environment() -> None:
    """Resets ``os.environ``, which child processes inherit, to the environment that this program was started with."""
    if parts := sys._xoptions.get("pyconsul_environ"):  # packaging/start.sh has saved the original environment.
        given = _variables(a2b_base64("".join(os.environ[f"PYCONSUL_ENVIRON_{n}"] for n in range(int(parts)))))
        changed = {*given, *os.environb}
    elif sys.platform == "linux" and os.environ.get("LC_CTYPE") in COERCED_LOCALES:
        try:
            given, changed = _variables(_read("/proc/self/environ")), {b"LC_CTYPE"}
        except OSError:
            return
    else:
        return
    for name in filter(None, changed):
        if name not in given:
            del os.environb[name]
        elif os.environb.get(name) != given[name]:
            os.environb[name] = given[name]


def _variables(block: bytes) -> dict[bytes, bytes]:
    """Parses a NUL-separated environment block. If a name occurs twice, the first value wins, as with ``getenv``."""
    entries = (entry.partition(b"=") for entry in reversed(block.split(b"\0")))
    return {name: value for name, equals, value in entries if equals}


def restore_name() -> None:
    """Gives the process the name and the command line of ``sys.argv``, by which ``ps`` and ``pidof`` know it.

    With ``python -m`` or ``-c``, Python is the program that was started, and keeps its name. The running file is Python
    in any case, so ``start-stop-daemon --exec`` finds nothing: it needs ``--name``, ``--pidfile`` and ``--startas``.
    """
    if sys.platform != "linux" or sys.argv[0].endswith(".py") or sys.argv[0] == "-c":
        return
    words = [os.fsencode(word) for word in sys.argv]
    try:
        with open("/proc/self/comm", "wb", buffering=0) as name:
            name.write(os.path.basename(words[0]))
        _overwrite_command_line(b"\0".join(words) + b"\0")
    except OSError:
        return


def _overwrite_command_line(line: bytes) -> None:
    """Overwrites the memory from which the kernel shows this process's command line, if ``line`` fits.

    This is safe because Python has its own copy of the arguments. Raises OSError if /proc is inaccessible.
    """
    fields = _read("/proc/self/stat").rpartition(b")")[2].split()
    # Old and emulated kernels do not report these addresses.
    start, end = map(int, fields[_ARG_START : _ARG_START + 2] or (0, 0))
    if len(line) <= end - start:
        with open("/proc/self/mem", "r+b", buffering=0) as memory:
            os.pwrite(memory.fileno(), line.ljust(end - start, b"\0"), start)


def _read(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()
