"""Finds the static files of the web UI: in the package, or in a directory that the operator chose."""

import hashlib
import html
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from pyconsul.errors import ConfigError

DIST = Path(__file__).parent / "dist"
INDEX = "index.html"
BUILT_CONTENT_PATH = '="/ui/'
"""The prefix of asset URLs in the built ``index.html``. It is rewritten if the UI is served at another path."""

CODINGS = {"gzip": ".gz", "br": ".br"}
CUSTOM_FILE_BYTES_MAX = 64 * 1024 * 1024


class Asset:
    """A static file: its bytes, and precompressed variants by content coding."""

    __slots__ = ("body", "coded", "etag", "hashed")

    def __init__(self, body: bytes, coded: Mapping[str, bytes] | None = None, hashed: bool = False) -> None:
        self.body = body
        self.coded = dict(coded or {})
        self.hashed = hashed
        """Whether the file name contains a content hash, so that browsers may cache the file forever."""
        self.etag = f'"{hashlib.sha256(body).hexdigest()[:20]}"'


class UiFiles(Protocol):
    """A source of the web UI's static files.

    ``find`` takes a path relative to the UI's content path, or "" for ``index.html``. It returns None if there is no
    such file.
    """

    def find(self, name: str) -> Asset | None: ...


class BuiltFiles:
    """The web UI's files that ship in the package's ``dist`` directory. They are small, so they are read only once.

    ``service_dashboard`` is the URL template for the dashboard link on a service's page. Raises ConfigError if the
    files are missing.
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
    """The web UI's files in a directory chosen with ``-ui-dir``.

    They are read on each request. Nothing outside the directory is served.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder.resolve()

    def find(self, name: str) -> Asset | None:
        try:
            path = (self._folder / (name or INDEX)).resolve()
            inside = path.is_relative_to(self._folder)
            if not inside or not path.is_file() or path.stat().st_size > CUSTOM_FILE_BYTES_MAX:
                return None
            return Asset(path.read_bytes())
        except OSError, ValueError:  # an invalid file name, or a file that was just deleted
            return None
