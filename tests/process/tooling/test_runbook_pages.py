"""The runbook covers each alert, and quotes messages as the source has them, so that operators can search for them."""

import re

import pytest

from tests.support.paths import ROOT
from tests.support.source_strings import citations, is_in_manual, strings_in

DOCS = ROOT / "docs"
RUNBOOK = (DOCS / "operate/runbook.md").read_text(encoding="utf-8")


@pytest.fixture(scope="module")
def source_strings() -> str:
    return strings_in([*(ROOT / "pyconsul").rglob("*.py"), *(ROOT / "cli/pyconsul_cli").rglob("*.py")])


def quoted_messages(page: str) -> list[str]:
    """The code spans in symptoms, in table columns named "message", and after verbs such as "logs"."""
    places = re.findall(r"\b(?:logs|says?|reports|exits with|to start with)\s+(`[^`]+`)", page)
    for block in page.split("\n\n"):
        if block.startswith("**Symptom:**"):
            places.append(block)
        elif block.startswith("| message |"):
            places += [row.split("|")[1] for row in block.splitlines()]
    return [" ".join(span.split()) for place in places for span in re.findall(r"`([^`]+)`", place)]


@pytest.mark.parametrize(
    "page", ["operate/runbook.md", "reference/errors.md", "operate/recovery.md", "operate/agents.md"]
)
def test_quoted_messages_exist_in_the_source(page: str, source_strings: str) -> None:
    messages = quoted_messages((DOCS / page).read_text(encoding="utf-8"))
    assert messages
    missing = [message for message in messages if message not in source_strings]
    assert not missing, f"no string of the source has {missing}: correct these quotations in docs/{page}"


def test_the_runbook_lists_each_alert_with_the_section_that_its_rule_links() -> None:
    rules = (ROOT / "packaging/monitoring/alerts.yml").read_text(encoding="utf-8")
    shipped = zip(re.findall(r"- alert: (\w+)", rules), re.findall(r"runbook: \S+#(\S+)", rules), strict=True)
    rows = re.findall(r"(?m)^\| \[.+\]\(#(\S+)\) \|(.+)", RUNBOOK)
    assert {alert: section for section, cell in rows for alert in re.findall(r"Pyconsul\w+", cell)} == dict(shipped)


def test_each_runbook_section_has_a_symptom_a_check_with_a_command_and_a_remedy() -> None:
    for section in RUNBOOK.split("\n## ")[1:]:
        assert re.findall(r"(?m)^\*\*(\w+):\*\*", section) == ["Symptom", "Check", "Remedy"], section
        check = section.partition("**Check:**")[2].partition("**Remedy:**")[0]
        assert re.search(r"`(pyconsul|journalctl|ss) ", check), section


def test_manual_sections_cited_in_program_messages_exist(source_strings: str) -> None:
    cited = citations(source_strings)
    assert any(heading for _, heading in cited)
    gone = [each for each in cited if not is_in_manual(*each)]
    assert not gone, f"correct the messages in the source that cite these missing pages or headings: {gone}"
