"""Encodes URLs exactly as Go's net/url does, because error messages show the URL and scripts compare messages."""

lazy from collections.abc import Iterable
lazy from urllib.parse import unquote

_UNRESERVED = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~")
_PATH = _UNRESERVED | frozenset(b"$&+,/:;=@")
_HOST = _UNRESERVED | frozenset(b"!$&'()*+,;=:[]<>\"")


def _escape(text: str, safe: frozenset[int]) -> str:
    return "".join(chr(byte) if byte in safe else f"%{byte:02X}" for byte in text.encode("utf-8", "surrogateescape"))


def escape_path(path: str) -> str:
    """Percent-encodes a path; slashes stay."""
    return _escape(path, _PATH)


def clean_path(path: str) -> str:
    """Resolves doubled slashes, ``.`` and ``..``. A trailing slash stays, since it is part of a key."""
    if not path:
        return ""
    rooted = path.startswith("/")
    parts: list[str] = []
    for part in path.split("/"):
        if part in ("", "."):
            continue
        if part != "..":
            parts.append(part)
        elif parts and parts[-1] != "..":
            parts.pop()
        elif not rooted:
            parts.append(part)
    cleaned = ("/" if rooted else "") + "/".join(parts) or "."
    return f"{cleaned}/" if path.endswith("/") and parts else cleaned


def escape_host(host: str) -> str:
    """Percent-encodes a URL's host, which may be the path of a Unix socket."""
    return _escape(host, _HOST)


def encode_query(query: Iterable[tuple[str, str]]) -> str:
    """Encodes a query string (``a=1&b=``), sorted by name. The values of a repeated name keep their order."""
    pairs = sorted(query, key=lambda pair: pair[0])
    return "&".join(f"{_query_part(name)}={_query_part(value)}" for name, value in pairs)


def _query_part(text: str) -> str:
    return _escape(text, _UNRESERVED | {0x20}).replace(" ", "+")


def has_empty_or_dot_part(key: str) -> bool:
    """Whether a part of the key between slashes is empty, ``.`` or ``..``, so that a URL's path cannot name the key."""
    return not {"", ".", ".."}.isdisjoint(key.split("/"))


def key_part_of_field(field: str) -> str:
    """Returns what a field of a settings file is called in a key. A slash in it separates folders.

    A name such as ``/api`` or ``https://host``, which no URL's path could hold, is percent-encoded.
    """
    return _escape(field, _UNRESERVED) if "/" in field and has_empty_or_dot_part(field) else field


def field_of_key_part(part: str) -> str:
    """Reverses ``key_part_of_field``. Any other name with a percent sign stays as it is."""
    if "%2F" not in part:
        return part
    return field if key_part_of_field(field := unquote(part)) == part else part


def folder_prefix(name: str) -> str:
    """Returns the prefix of a folder's keys, which is its name with a final slash.

    Raises ValueError if a part of the name is empty, as an unset variable leaves it, or is only dots.
    """
    if has_empty_or_dot_part(name.removesuffix("/")):
        raise ValueError(f"{name!r} is not a valid name: a part is empty or only dots. Is a variable unset?")
    return name.removesuffix("/") + "/"
