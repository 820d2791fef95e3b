"""Finds the static files of the web UI: in the package, or in a directory that the operator chose."""

from __future__ import annotations

import hashlib
import html
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from pyconsul.errors import ConfigError

DIST = Path(__file__).parent / "dist"
INDEX = "index.html"
BUILT_CONTENT_PATH = '="/ui/'
"""How the built ``index.html`` refers to its assets; rewritten for another content path."""

CODINGS = {"gzip": ".gz", "br": ".br"}
CUSTOM_FILE_BYTES_MAX = 64 * 1024 * 1024


class Asset:
    """A static file: its bytes, and precompressed variants by content coding."""

    __slots__ = ("body", "coded", "etag", "hashed")

    def __init__(self, body: bytes, coded: Mapping[str, bytes] | None = None, hashed: bool = False) -> None:
        self.body = body
        self.coded = dict(coded or {})
        self.hashed = hashed
        """Whether the name contains a content hash, so that it may be cached forever."""
        self.etag = f'"{hashlib.sha256(body).hexdigest()[:20]}"'


class UiFiles(Protocol):
    """``find`` takes a path below the content path, "" for ``index.html``; None: no such file."""

    def find(self, name: str) -> Asset | None: ...


class BuiltFiles:
    """The build output in ``dist``; read once, since it is small. Raises ConfigError if it is missing.

    ``service_dashboard``: the template of a URL, which the page of a service links to.
    """

    def __init__(self, content_path: str, datacenter: str, dist: Path = DIST, service_dashboard: str = "") -> None:
        if not (dist / INDEX).is_file():
            raise ConfigError(f"the web UI is not part of this installation ({dist / INDEX} is missing)")
        self._assets: dict[str, Asset] = {}
        for path in sorted(dist.rglob("*")):
            if path.is_file() and path.suffix not in CODINGS.values():
                name = path.relative_to(dist).as_posix()
                self._assets[name] = self._read(path, name.startswith("assets/"))
        page = self._assets[INDEX].body.decode()
        page = page.replace(BUILT_CONTENT_PATH, f'="{content_path}')
        page = page.replace('data-datacenter=""', f'data-datacenter="{html.escape(datacenter)}"')
        page = page.replace('data-service-dashboard=""', f'data-service-dashboard="{html.escape(service_dashboard)}"')
        self._assets[INDEX] = self._assets[""] = Asset(page.encode())

    @staticmethod
    def _read(path: Path, hashed: bool) -> Asset:
        coded = {}
        for coding, suffix in CODINGS.items():
            compressed = path.with_name(path.name + suffix)
            if compressed.is_file():
                coded[coding] = compressed.read_bytes()
        return Asset(path.read_bytes(), coded, hashed)

    def find(self, name: str) -> Asset | None:
        return self._assets.get(name)


class FolderFiles:
    """The operator's directory (``-ui-dir``), read on each request. Nothing outside of it is served."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder.resolve()

    def find(self, name: str) -> Asset | None:
        try:
            path = (self._folder / (name or INDEX)).resolve()
            inside = path.is_relative_to(self._folder)
            if not inside or not path.is_file() or path.stat().st_size > CUSTOM_FILE_BYTES_MAX:
                return None
            return Asset(path.read_bytes())
        except (OSError, ValueError):  # an invalid file name, or a file that was just deleted
            return None
