"""The HTTP reference: each endpoint has a section with an example or a row in a table, and the examples are true.

data/http_examples/ has further examples in the same notation, mostly for the endpoints that have only a row.
"""

import asyncio
import re
from pathlib import Path

import pytest

from pyconsul.api.routes import ROUTES
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.paths import ROOT

REFERENCE = ROOT / "docs" / "reference"
PAGES = {page.stem: page.read_text() for page in sorted((REFERENCE / "http").glob("*.md"))}
INDEX = (REFERENCE / "http-api.md").read_text()
FURTHER_EXAMPLES = sorted((Path(__file__).parent / "data" / "http_examples").glob("*.http"))
BLOCK = re.compile(r"^```http( not run)?\n(.*?)^```$", re.M | re.S)
ENDPOINT_HEADING = re.compile(r"^#+ `([A-Z]+) (/[^`]*)`$", re.M)
FIRST_CELL = re.compile(r"^\| ([^|]+) \|", re.M)
ENDPOINT = re.compile(r"`([A-Z]+) (/[^`]*)`")
NEW_ID = re.compile(r'\{"ID":"([0-9a-f-]{36})"\}')
"""A response that only names a new record. In later examples, the ID that the page shows stands for the real one."""


def examples(block: str) -> list[tuple[str, str, str, int, str]]:
    """(method, target, body, status, answer) of each request in a block."""
    found = []
    for part in re.split(r"\n\n(?=[A-Z]+ /)", block.strip("\n")):
        request, _, answer = part.partition("\n→ ")
        status, _, shown = answer.partition("\n")
        line, _, body = request.partition("\n")
        method, _, target = line.partition(" ")
        found.append((method, target, body, int(status), shown))
    return found


def endpoints_of(text: str) -> list[tuple[str, str]]:
    """(method, path) of each endpoint that a page names in a heading, or in the first cell of a row."""
    in_rows = [endpoint for cell in FIRST_CELL.findall(text) for endpoint in ENDPOINT.findall(cell)]
    return ENDPOINT_HEADING.findall(text) + in_rows


def test_every_endpoint_has_exactly_one_section_or_row() -> None:
    documented = [endpoint for text in (INDEX, *PAGES.values()) for endpoint in endpoints_of(text)]
    wanted = {(method.decode(), route.template) for route in ROUTES for method in route.endpoints}
    unmatched = sorted(each for each in {*documented, *wanted} if documented.count(each) != (each in wanted))
    assert not unmatched, (
        f"the routes and docs/reference/http differ in {unmatched}. Give each endpoint one section with an example, "
        "or one row if an example would show nothing new. The example of a row goes into data/http_examples beside "
        "this file"
    )


def test_every_section_of_an_endpoint_has_an_example_on_its_page() -> None:
    for text in PAGES.values():
        shown = {(method, target) for _, block in BLOCK.findall(text) for method, target, *_ in examples(block)}
        for method, path in ENDPOINT_HEADING.findall(text):
            beginning = path.partition("{")[0]
            assert any(each == method and target.startswith(beginning) for each, target in shown), (
                f"add an example to the section of {method} {path} in docs/reference/http, or make it a row"
            )


def test_the_index_page_links_each_endpoint_prefix_to_the_right_page() -> None:
    rows = re.findall(r"^\| (`/.+`) \| .+\((?:http/(.+)\.md|#.+)\)", INDEX, re.M)
    page_of = {prefix.strip("`"): page or "index" for prefixes, page in rows for prefix in prefixes.split(", ")}
    for page, text in {**PAGES, "index": INDEX}.items():
        for _, path in endpoints_of(text):
            assert page_of.get(max(filter(path.startswith, page_of), key=len, default="")) == page, (
                f"in docs/reference/http-api.md, link a prefix of {path} to the page {page}"
            )


async def check_examples(blocks: list[str]) -> None:
    """Sends the requests of the blocks to one new agent, in order, and compares the responses."""
    agent = await MemoryAgent().with_acls()
    real_ids: dict[str, str] = {}

    def with_real_ids(text: str) -> str:
        for shown_id, real_id in real_ids.items():
            text = text.replace(shown_id, real_id)
        return text

    for block in blocks:
        for method, target, body, status, shown in examples(block):
            answer = await agent.respond(method, with_real_ids(target), body.encode(), MANAGEMENT)
            await asyncio.sleep(0)  # events are delivered on the next turn of the loop
            text = answer.body.decode()
            if (shown_new := NEW_ID.fullmatch(shown)) and (real_new := NEW_ID.match(text)):
                real_ids[shown_new[1]] = real_new[1]
            pattern = ".*".join(map(re.escape, with_real_ids(shown).split("…")))
            assert answer.status == status, f"{method} {target}: {answer.status} {text}"
            assert re.fullmatch(pattern, text.strip("\n"), re.S), f"{method} {target}: {text}"


@pytest.mark.timeout(30)
@pytest.mark.parametrize("page", PAGES)
async def test_the_documented_examples_give_the_documented_responses(page: str) -> None:
    await check_examples([block for not_run, block in BLOCK.findall(PAGES[page]) if not not_run])


@pytest.mark.timeout(30)
@pytest.mark.parametrize("file", FURTHER_EXAMPLES, ids=lambda file: file.stem)
async def test_the_further_examples_give_their_responses(file: Path) -> None:
    await check_examples([file.read_text()])


def test_the_http_pages_and_headings_that_the_code_cites_exist() -> None:
    citation = re.compile(r'docs/reference/((?:http[\w/-]+|agent-cache)\.md)((?:(?:,| and)\s+"[^"]+")*)')
    for file in (ROOT / "pyconsul").rglob("*.py"):
        for page, cited in citation.findall(file.read_text()):
            headings = re.findall(r"^#+ (.+)$", (REFERENCE / page).read_text(), re.M)
            gone = set(re.findall(r'"([^"]+)"', cited)) - set(headings)
            assert not gone, f"correct {file}: it cites {sorted(gone)}, which docs/reference/{page} lacks"
