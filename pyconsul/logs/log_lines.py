"""Formats log records as text, like Consul, or as JSON.

Key-value pairs are passed as ``logger.info("Join completed", extra={"pairs": {"count": 1}})``. Any text may come from
a user, so what is unprintable is escaped, and further lines of a record are indented.
"""

import json
import logging
from collections.abc import Mapping
from datetime import datetime

from pyconsul.codec.quote import escaped
from pyconsul.codec.redact import redact, redact_all
from pyconsul.codec.utf8 import valid_text

TRACE = 5
logging.addLevelName(TRACE, "TRACE")

LEVELS = {
    "TRACE": TRACE,
    "DEBUG": logging.DEBUG,
    "INFO": logging.INFO,
    "WARN": logging.WARNING,
    "ERR": logging.ERROR,
    "ERROR": logging.ERROR,
}
"""The log levels by name, in the order in which Consul's error messages list them."""

TEXT_MAX = 8192
"""The length in characters at which a log message or value is truncated.

Redacting secrets takes up to a microsecond per character, and runs on the event loop.
"""

_CONTINUED = "\n  | "
_HTML = str.maketrans({"<": "\\u003c", ">": "\\u003e", "&": "\\u0026"})
_traceback = logging.Formatter().formatException


def parse_level(text: str) -> int | None:
    """Returns the log level with this name, ignoring case, or None if there is none."""
    return LEVELS.get(text.upper())


def level_name(level: int) -> str:
    """Returns the name of a numeric log level: TRACE, DEBUG, INFO, WARN or ERROR."""
    if level >= logging.ERROR:
        return "ERROR"
    if level >= logging.WARNING:
        return "WARN"
    if level >= logging.INFO:
        return "INFO"
    return "DEBUG" if level >= logging.DEBUG else "TRACE"


def text_line(record: logging.LogRecord) -> str:
    """Formats a log record as text, in Consul's format.

    Example: ``2026-11-23T09:27:17.289Z [INFO]  agent: Started DNS server: address=127.0.0.51:8600 network=udp``.
    """
    when = datetime.fromtimestamp(record.created).astimezone()
    zone = when.strftime("%z")
    stamp = f"{when:%Y-%m-%dT%H:%M:%S}.{when.microsecond // 1000:03d}{'Z' if zone == '+0000' else zone}"
    level = f"[{level_name(record.levelno)}]"
    pairs = "".join(_pair(name, _text(value)) for name, value in _pairs(record).items())
    line = f"{stamp} {level:<7} {record.name}: {_indented(_message(record))}{':' if pairs else ''}{pairs}"
    if record.exc_info and record.exc_info[0]:
        return f"{line}{_CONTINUED}{_indented(redact(_traceback(record.exc_info)))}"
    return line


def json_line(record: logging.LogRecord) -> str:
    """Formats a log record as a JSON object with sorted keys.

    The record's key-value pairs become fields beside ``@level``, ``@message``, ``@module`` and ``@timestamp``.
    """
    when = datetime.fromtimestamp(record.created).astimezone()
    zone = when.strftime("%z")
    zone = "Z" if zone == "+0000" else f"{zone[:3]}:{zone[3:]}"
    fields = dict(_pairs(record))
    fields |= {
        "@level": level_name(record.levelno).lower(),
        "@message": _message(record),
        "@module": record.name,
        "@timestamp": f"{when:%Y-%m-%dT%H:%M:%S}.{when.microsecond:06d}{zone}",
    }
    if record.exc_info and record.exc_info[0]:
        fields["stacktrace"] = redact(_traceback(record.exc_info))
    line = json.dumps(fields, sort_keys=True, ensure_ascii=False, separators=(",", ":")).translate(_HTML)
    if line.isprintable():
        return line
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in valid_text(line))


def _message(record: logging.LogRecord) -> str:
    return redact(_truncate(record.getMessage()))


def _pairs(record: logging.LogRecord) -> Mapping[str, object]:
    """Returns the record's key-value pairs, as JSON values and with secrets redacted."""
    pairs = getattr(record, "pairs", None)
    return {name: redact_all(_plain(value)) for name, value in pairs.items()} if isinstance(pairs, Mapping) else {}


def _indented(text: str) -> str:
    return _CONTINUED.join(map(escaped, text.removesuffix("\n").split("\n")))


def _pair(name: str, text: str) -> str:
    """Formats one ``name=value`` pair of a log line, as Consul does.

    A multi-line value is indented below the name. A single line is quoted if it has spaces, quotes or unprintable
    characters.
    """
    if "\n" in text:
        return f"\n  {name}={_CONTINUED}{_indented(text)}\n  "
    if text.isprintable() and " " not in text and '"' not in text:
        return f" {name}={text}"
    inner = escaped(text).replace('"', '\\"')
    return f' {name}="{inner}"'


def _text(value: object) -> str:
    if value is None:
        return "<nil>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list | tuple):
        return "[" + " ".join(str(item) for item in value) + "]"
    return str(value)


def _plain(value: object) -> object:
    if value is None or isinstance(value, int | float | bool):
        return value
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    return _truncate(str(value))


def _truncate(text: str) -> str:
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}… ({len(text):,} characters)"
