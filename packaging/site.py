"""Makes ``dist/site``: the documentation as a site, to open there or to copy to any web server.

Every page in docs/ gets a place. The pages are plain Markdown, which can be read without the site.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import tempfile
from fnmatch import fnmatch
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FROM_ROOT = {"README.md": "index.md"} | {name: name for name in ("CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")}
"""Pages outside of docs/ that belong to the site, and their names there."""

HELPER = "https://unpkg.com/iframe-worker/shim"
WORKER = """\
if (location.protocol === "file:") {
  const program = URL.createObjectURL(new Blob([PROGRAM], { type: "text/javascript" }))
  const Original = window.Worker
  window.Worker = function () { return new Original(program) }
}
"""

SECTIONS = {
    "Guides": (
        "tutorial/install.md",
        "tutorial/lock-a-job.md",
        "tutorial/share-configuration.md",
        "tutorial/find-services.md",
        "tutorial/test-your-program.md",
        "tutorial/python.md",
        "tutorial/docker-hosts.md",
        "tutorial/*",
    ),
    "Use it with": ("use-with/*",),
    "Operation": (
        "reference/operator.md",
        "reference/repair.md",
        "reference/top.md",
        "reference/access-control.md",
        "reference/systemd.md",
        "reference/process.md",
        "reference/container.md",
        "reference/metrics.md",
        "guarantees.md",
        "performance.md",
        "sizing.md",
        "SECURITY.md",
    ),
    "Reference": (
        "reference/cli.md",
        "reference/configuration.md",
        "reference/addresses.md",
        "reference/*",
        "glossary.md",
        "compatibility*",
        "CHANGELOG.md",
    ),
    "Design": ("design/architecture.md", "CONTRIBUTING.md", "design/*"),
    "Decisions": ("decisions/*",),
    "More": ("*",),
}
"""A page stands at the first pattern that it matches."""


def copy_pages(folder: Path) -> None:
    shutil.copytree(ROOT / "docs", folder)
    for name, there in FROM_ROOT.items():
        (folder / there).write_text((ROOT / name).read_text().replace("](docs/", "]("))
    for page in folder.rglob("*.md"):
        text = re.sub(r"^(```\w+) .*$", r"\1", page.read_text(), flags=re.MULTILINE)  # marks for the tests
        up = "../" * (len(page.relative_to(folder).parts) - 1)
        for name, there in FROM_ROOT.items():
            text = text.replace(f"]({up}../{name}", f"]({up}{there}")
        page.write_text(text)


def navigation(folder: Path) -> list[dict[str, str | list[str]]]:
    left = sorted(page.relative_to(folder).as_posix() for page in folder.rglob("*.md"))
    left.remove("index.md")
    found: list[dict[str, str | list[str]]] = [{"Start": "index.md"}]
    for title, patterns in SECTIONS.items():
        section: list[str] = []
        for pattern in patterns:
            section += [page for page in left if fnmatch(page, pattern)]
            left = [page for page in left if page not in section]
        if section:
            found.append({title: section})
    return found


def search_without_server(site: Path) -> None:
    """Browsers start no worker from a file. Zensical asks another host for help with that; here the worker of the
    search gets its program as text instead."""
    scripts = site / "assets" / "javascripts"
    [worker] = scripts.glob("workers/search.*.js")
    (scripts / "worker.js").write_text(WORKER.replace("PROGRAM", json.dumps(worker.read_text())))
    for page in site.rglob("*.html"):
        to_top = "../" * (len(page.relative_to(site).parts) - 1)
        page.write_text(page.read_text().replace(HELPER, f"{to_top}assets/javascripts/worker.js"))


def main(target: Path = ROOT / "dist" / "site") -> int:
    """Fails when a link leads nowhere."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        copy_pages(folder / "pages")
        settings = (ROOT / "packaging" / "site.yml").read_text()
        (folder / "mkdocs.yml").write_text(f"{settings}\nnav: {json.dumps(navigation(folder / 'pages'))}\n")
        command = [str(Path(sys.executable).with_name("zensical")), "build", "--strict"]
        code = subprocess.run(command, cwd=folder, check=False).returncode
        if code == 0:
            search_without_server(folder / "site")
            shutil.rmtree(target, ignore_errors=True)
            shutil.copytree(folder / "site", target)
            print(f"{target / 'index.html'}")
    return code


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:])))
