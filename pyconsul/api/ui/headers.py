"""The response headers of the web UI: security, caching, compression."""

from collections.abc import Container

SECURITY_HEADERS = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; font-src 'none'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        "require-trusted-types-for 'script'; trusted-types 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "X-Frame-Options": "DENY",
}
"""Headers that allow only same-origin resources, and forbid inline scripts and styles, HTML strings and framing."""

IMMUTABLE = b"Cache-Control: public, max-age=31536000, immutable\r\n"
"""The caching header for files whose name contains a content hash."""

REVALIDATE = b"Cache-Control: no-cache\r\n"

CONTENT_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".json": "application/json",
    ".txt": "text/plain; charset=utf-8",
    ".png": "image/png",
    ".ico": "image/x-icon",
    ".woff2": "font/woff2",
    ".map": "application/json",
}


def security_head(configured: Container[str]) -> bytes:
    """Returns the lines of the security headers, except for those that the operator has configured.

    ``configured`` holds the names of the operator's headers in lower case.
    """
    return b"".join(
        f"{name}: {value}\r\n".encode() for name, value in SECURITY_HEADERS.items() if name.lower() not in configured
    )


def content_type(name: str) -> bytes:
    """Returns the Content-Type header line for a file, based on its extension."""
    _, dot, ending = name.rpartition(".")
    return f"Content-Type: {CONTENT_TYPES.get(dot + ending.lower(), 'application/octet-stream')}\r\n".encode()


def accepted_codings(accept_encoding: bytes | None) -> list[str]:
    """Returns which of br and gzip the client accepts, br first.

    A quality of 0 excludes one.
    """
    taken = set()
    for part in set((accept_encoding or b"").decode("latin-1").lower().split(",")):
        coding, _, parameter = part.partition(";")
        name, _, value = parameter.strip().partition("=")
        refused = name.strip() == "q" and not value.strip().strip("0.")
        if not refused:
            taken.add(coding.strip())
    return [coding for coding in ("br", "gzip") if coding in taken]
