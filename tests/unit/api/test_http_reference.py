"""The HTTP reference: each endpoint has a section with an example, and the examples are true."""

from __future__ import annotations

import asyncio
import re

import pytest

from pyconsul.api.routes import ROUTES
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.paths import ROOT

"""Of the token that the examples are tried with. It may do everything."""

REFERENCE = (ROOT / "docs" / "reference" / "http-api.md").read_text()
BLOCKS = re.findall(r"^```http( not run)?\n(.*?)^```$", REFERENCE, re.M | re.S)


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


ALL = [example for _, block in BLOCKS for example in examples(block)]


def headings(kind: str = "### ") -> dict[tuple[str, str], str]:
    """The text below the heading of each endpoint."""
    parts = re.split(rf"^{kind}`([A-Z]+) (/[^`]*)`$", REFERENCE, flags=re.M)[1:]
    return {(parts[at], parts[at + 1]): parts[at + 2] for at in range(0, len(parts), 3)}


def test_every_endpoint_has_a_section_with_an_example() -> None:
    documented = headings()
    wanted = {(method.decode(), route.template) for route in ROUTES for method in route.endpoints}
    assert set(documented) == wanted
    shown = {(method, target) for method, target, *_ in ALL}
    for method, path in wanted:
        beginning = path.partition("{")[0]
        assert any(each == method and target.startswith(beginning) for each, target in shown), f"{method} {path}"


@pytest.mark.timeout(30)
async def test_the_documented_examples_give_the_documented_responses() -> None:
    agent = await MemoryAgent().with_acls()
    for not_run, block in BLOCKS:
        for method, target, body, status, shown in [] if not_run else examples(block):
            answer = await agent.respond(method, target, body.encode(), MANAGEMENT)
            await asyncio.sleep(0)  # events are delivered on the next turn of the loop
            text = answer.body.decode()
            pattern = ".*".join(map(re.escape, shown.split("…")))
            assert answer.status == status, f"{method} {target}: {answer.status} {text}"
            assert re.fullmatch(pattern, text.strip("\n"), re.S), f"{method} {target}: {text}"


def test_titles_that_the_code_cites_are_there() -> None:
    package = ROOT / "pyconsul"
    titles = set(re.findall(r"^#+ (.+)$", REFERENCE, re.M))
    cited = {
        title
        for file in package.rglob("*.py")
        for words in re.findall(r'(?:HTTP reference|http-api\.md), ("[^"]+"(?: and "[^"]+")?)', file.read_text())
        for title in re.findall(r'"([^"]+)"', words)
    }
    assert cited <= titles, cited - titles
