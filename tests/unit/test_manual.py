"""The manual's structure: a complete index, no dead link or path, no unused image, and no internals for users."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT

SOURCE_FOLDERS = ("pyconsul", "cli", "packaging", "ui/src", "compat", "tests", ".ci")
SOURCE_SUFFIXES = {"", ".py", ".md", ".yml", ".yaml", ".go", ".js", ".ts", ".tsx", ".service", ".json", ".sh", ".toml"}
PATH_OF_PAGE = re.compile(
    r"((?:docs|design|docker|how-to|operate|reference|tutorial|use-with)/[\w/-]+\.md)(?:#([\w-]+))?"
)


def pages(root):
    return sorted((*root.glob("*.md"), *root.glob("docs/**/*.md")))


def without_code_blocks(page):
    return re.sub(r"(?ms)^ *```.*?^ *```", "", page.read_text())


def anchors(page):
    titles = re.findall(r"(?m)^#+ (.+)$", without_code_blocks(page))
    words = [re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", title).lower() for title in titles]
    return {re.sub(r"[^\w -]", "", each).replace(" ", "-") for each in words}


def links(page):
    """The target and the anchor of each link within the repository."""
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`]*`", "", without_code_blocks(page))):
        file, _, anchor = link.partition("#")
        if "://" not in link:
            yield (page.parent / file).resolve() if file else page, anchor


def is_dead(target, anchor):
    return not target.is_file() or bool(anchor and anchor not in anchors(target))


def pages_outside_the_index(root):
    """A link with an anchor does not count: the site's navigation ignores it."""
    index = root / "docs/README.md"
    listed = {target for target, anchor in links(index) if not anchor}
    return set(pages(root)) - listed - {index, root / "README.md"}


def dead_links(root):
    """Also links to Markdown files that are not on the site."""
    on_site = pages(root)
    return [
        f"{page.name}: {target}#{anchor}"
        for page in on_site
        for target, anchor in links(page)
        if is_dead(target, anchor) or (target.suffix == ".md" and target not in on_site)
    ]


def dead_paths_in_source(root):
    """Messages, alert rules, comments and tests name pages by their path, with or without ``docs/``."""
    files = [file for folder in SOURCE_FOLDERS for file in (root / folder).rglob("*") if file.suffix in SOURCE_SUFFIXES]
    return [
        f"{file}: {path}#{anchor}"
        for file in (*files, *root.glob("Dockerfile"), *root.glob("*.py"), *root.glob("*.toml"))
        if file.is_file() and file != Path(__file__).resolve()
        for path, anchor in PATH_OF_PAGE.findall(file.read_text(errors="replace"))
        if is_dead(root / "docs" / path.removeprefix("docs/"), anchor)
    ]


def unused_images(root):
    return set(root.glob("docs/images/**/*.*")) - {target for page in pages(root) for target, _ in links(page)}


def is_internal(page, root):
    return page.name == "CONTRIBUTING.md" or page.parent in (root / "docs/design", root / "docs/decisions")


def links_from_users_pages_to_internals(root):
    """The index is exempt, because it lists all pages."""
    return [
        f"{page.name}: {target}"
        for page in pages(root)
        if not is_internal(page, root) and page != root / "docs/README.md"
        for target, _ in links(page)
        if is_internal(target, root) and target.name != "CONTRIBUTING.md"
    ]


REMEDIES = {
    pages_outside_the_index: "add a link without an anchor to docs/README.md for each of these pages",
    dead_links: "correct these links. The file or heading is missing, or it is Markdown outside docs/ and the root",
    dead_paths_in_source: "correct these paths in the source, whose page or heading is missing",
    unused_images: "show these images on a page, or delete them",
}


@pytest.mark.parametrize("find", REMEDIES)
def test_the_manual_has_no_unindexed_page_dead_link_dead_path_or_unused_image(find):
    found = find(ROOT)
    assert not found, "\n".join([f"{REMEDIES[find]}:", *map(str, found)])


def test_no_page_for_users_sends_its_reader_to_the_design_pages():
    found = links_from_users_pages_to_internals(ROOT)
    assert not found, "\n".join(["drop these links, and say on the users' page what users need to know:", *found])


@pytest.mark.parametrize(
    ("find", "file", "text"),
    [
        (pages_outside_the_index, "docs/more/new.md", "# New"),
        (dead_links, "README.md", "[gone](docs/gone.md)"),
        (dead_links, "README.md", "[gone](docs/README.md#gone)"),
        (dead_paths_in_source, "pyconsul/errors.py", "See docs/gone.md."),
        (dead_paths_in_source, "tests/test_page.py", 'PAGE = "operate/gone.md"'),
        (dead_paths_in_source, "packaging/alerts.yml", "runbook: docs/README.md#gone"),
        (unused_images, "docs/images/unused.png", ""),
        (links_from_users_pages_to_internals, "docs/new.md", "[why](design/raft.md)"),
    ],
)
def test_each_check_of_the_manual_finds_a_planted_mistake(find, file, text, tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# Index\n\n[Top](#index)")
    assert not find(tmp_path)
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text(text)
    assert find(tmp_path)
