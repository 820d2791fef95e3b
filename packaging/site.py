"""Makes ``dist/site``: the documentation as a site, to open there or to copy to any web server.

The navigation follows the index, docs/README.md. The pages are plain Markdown, readable without the site.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
FRONT_PAGE, INDEX = ROOT / "README.md", DOCS / "README.md"
RENAMED = {FRONT_PAGE: "index.md", INDEX: "manual.md"}
NOT_SEARCHED = (ROOT / "CHANGELOG.md", ROOT / "OLDER_RELEASES.md")
"""Pages on earlier releases. They would come before the page that describes today's behaviour."""
STYLE = ROOT / "packaging" / "site.css"
LINKED_FILE = re.compile(r"(?<=\]\()[^)#\s]+")
TEST_MARK = re.compile(r"^( *```\w+) (?!title=).*$", re.MULTILINE)
"""Words behind a block's language that only the tests understand. A title is shown above the block."""

HELPER = "https://unpkg.com/iframe-worker/shim"
WORKER = """\
if (location.protocol === "file:") {
  const program = URL.createObjectURL(new Blob([PROGRAM], { type: "text/javascript" }))
  const Original = window.Worker
  window.Worker = function () { return new Original(program) }
}
"""


def name_on_site(file: Path) -> str:
    return RENAMED.get(file) or file.relative_to(DOCS if file.is_relative_to(DOCS) else ROOT).as_posix()


def place(file: Path, folder: Path) -> Path:
    """Where a file of the repository belongs in ``folder``. Creates the directories."""
    there = folder / name_on_site(file)
    there.parent.mkdir(parents=True, exist_ok=True)
    return there


def copy_page(page: Path, folder: Path) -> None:
    """Copies a page, with the images and other files that it links to."""
    there = place(page, folder)

    def relocated(link: re.Match[str]) -> str:
        target = (page.parent / link[0]).resolve()
        if not target.is_file():  # code that looks like a link, or a dead link, which the build reports
            return link[0]
        if target.suffix != ".md":
            shutil.copy(target, place(target, folder))
        return Path(os.path.relpath(place(target, folder), there.parent)).as_posix()

    text = TEST_MARK.sub(r"\1", page.read_text().replace("```text output", '```text title="Output"'))
    front_matter = "---\nsearch:\n  exclude: true\n---\n\n" if page in NOT_SEARCHED else ""
    there.write_text(front_matter + LINKED_FILE.sub(relocated, text))


def navigation() -> list[dict[str, str | list[str]]]:
    """A tab for each section of the index. A page belongs to the first section that links to it without an anchor."""
    tabs: list[dict[str, str | list[str]]] = [{"Home": RENAMED[FRONT_PAGE]}, {"Manual": RENAMED[INDEX]}]
    placed = set(RENAMED.values())
    for section in INDEX.read_text().split("\n## ")[1:]:
        linked = [name_on_site((DOCS / link).resolve()) for link in re.findall(r"\]\(([^)]+\.md)\)", section)]
        tabs.append({section.partition("\n")[0]: [page for page in dict.fromkeys(linked) if page not in placed]})
        placed.update(linked)
    return tabs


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
        for page in (*ROOT.glob("*.md"), *DOCS.rglob("*.md")):
            copy_page(page, folder / "pages")
        shutil.copy(STYLE, place(STYLE, folder / "pages"))
        settings = (ROOT / "packaging" / "site.yml").read_text()
        (folder / "mkdocs.yml").write_text(f"{settings}\nnav: {json.dumps(navigation())}\n")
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
