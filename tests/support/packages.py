"""The files for users, built from the current sources as ``dev.py`` does it, and kept until a source changes."""

import hashlib
import subprocess
import sys
from pathlib import Path
from unittest import SkipTest

from tests.support.cache_folders import fill_once
from tests.support.paths import ROOT

PACKAGING = ROOT / "packaging"
BUILT = ROOT / ".cache" / "packages"
SOURCES = ("pyconsul/**/*", "cli/pyconsul_cli/**/*", "packaging/**/*", "pyproject.toml", "Dockerfile", "LICENSE")
SCRIPTS = {
    "image": ["image.py"],
    "bundle": ["bundle.py"],
    "deb": ["deb.py"],
    "deb-as-consul": ["deb.py", "--as-consul"],
}
"""What builds each. The first two are files, and the others folders with one package."""
DOWNLOAD_FAILURES = ("cannot be fetched", "No mirror of Debian")


class PackagingError(Exception):
    """A script of ``packaging/`` has failed, and not at a download. The text has its output."""


def sources_digest() -> str:
    digest = hashlib.sha256()
    for path in sorted(path for pattern in SOURCES for path in ROOT.glob(pattern)):
        if path.is_file() and "__pycache__" not in path.parts:
            digest.update(bytes(path.relative_to(ROOT)) + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


def built(name: str) -> Path:
    """One of ``SCRIPTS``. Skips the test if it has to be built, and a registry is out of reach."""
    return fill_once(BUILT / name, sources_digest(), lambda folder: _build(name, folder / name)) / name


def _build(name: str, target: Path) -> None:
    script, *options = SCRIPTS[name]
    command = [sys.executable, str(PACKAGING / script), str(target), *options]
    # Other users must be able to read the installed files, whatever the builder's umask was.
    done = subprocess.run(command, capture_output=True, text=True, umask=0o077, check=False)
    if any(failure in done.stderr for failure in DOWNLOAD_FAILURES):
        raise SkipTest(f"the {name} of the current sources is not built yet: {done.stderr[-500:]}")
    if done.returncode != 0:
        raise PackagingError(done.stdout + done.stderr)
