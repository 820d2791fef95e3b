"""Operating system errors, worded as Go does: ``open x: no such file or directory``."""

import os
import signal
import sys
from contextlib import suppress

SHEBANG_BYTES_MAX = 256
"""Linux reads this many bytes of a shebang line."""
EXIT_NOT_FOUND = 127
"""The exit status of a shell that cannot find a program."""
EXIT_CANNOT_EXECUTE = 126
"""The exit status of a shell that finds a program, but cannot start it."""
_WINSOCK_TEXTS: dict[type[OSError], str] = {
    ConnectionRefusedError: "connection refused",
    ConnectionResetError: "connection reset by peer",
    ConnectionAbortedError: "connection reset by peer",
}
"""The Unix wording of connection errors, for use on Windows.

Windows words them in the user's language, but scripts and pyconsul's troubleshooting hints match on these texts.
"""


def errno_text(error: OSError) -> str:
    """Returns an OSError's reason as Go words it: the ``strerror`` text with a lower-case first letter."""
    if getattr(error, "winerror", None):  # `os.strerror` does not know Windows error numbers.
        text = _WINSOCK_TEXTS.get(type(error)) or str(error.strerror).rstrip(".")
    else:
        text = os.strerror(error.errno) if error.errno else str(error)
    return text[:1].lower() + text[1:]


def exec_error(program: str, error: OSError) -> str:
    """Returns the error message for a program that could not be started.

    If a script exists but fails with ENOENT, the message explains that its shebang line is at fault.
    """
    text = f"fork/exec {program}: {errno_text(error)}"
    first = _first_line(program) if isinstance(error, FileNotFoundError) else b""
    if not first.startswith(b"#!"):
        return text
    if first.endswith(b"\r\n"):
        return f"{text}: {_crlf_hint(program)}"
    return f"{text}: its first line names a program that is not there: {first.decode(errors='replace').strip()}"


def _first_line(path: str) -> bytes:
    with suppress(OSError), open(path, "rb") as file:  # noqa: PTH123 - commands start without pathlib
        return file.readline(SHEBANG_BYTES_MAX)
    return b""


def _crlf_hint(program: str) -> str:
    editor = "perl -pi -e" if sys.platform == "darwin" else "sed -i"  # Apple's sed -i takes the next word as a suffix
    return f"the script has Windows line ends: {editor} 's/\\r$//' {program}"


def _failed_by_line_ends(program: str, code: int) -> bool:
    """Whether a shell's exit status means that it could not start this script because of its Windows line ends."""
    line = _first_line(program) if code in (EXIT_NOT_FOUND, EXIT_CANNOT_EXECUTE) else b""
    if not (line.startswith(b"#!") and line.endswith(b"\r\n")):
        return False
    # Older versions of bash, such as that of macOS, exit with 126 if the carriage return ends the interpreter's name.
    return code == EXIT_NOT_FOUND or (len(line[2:].split()) == 1 and os.access(program, os.X_OK))


def go_error(operation: str, path: str, error: OSError) -> str:
    return f"{operation} {path}: {errno_text(error)}"


def exit_text(code: int, command: str = "") -> str:
    """Describes a subprocess's return code as Go does: ``exit status 3``, ``signal: killed``, or "" for success.

    ``command`` is the command line. If its script failed because of Windows line ends, the text includes a hint.
    """
    if code == 0:
        return ""
    program = command.split()[0] if command.split() else ""
    if _failed_by_line_ends(program, code):
        return f"exit status {code}: {_crlf_hint(program)}"
    if code > 0:
        return f"exit status {code}"
    text = signal.strsignal(-code) or f"signal {-code}"
    return f"signal: {text.partition(':')[0].lower()}"  # macOS appends a colon and the number
