"""Most tests of procedures run only in ``.ci/explore``. This notices sooner that a page has lost their words."""

import ast

from tests.support.paths import ROOT
from tests.support.procedure import plain

POSITION_OF_QUOTATION = {"says": 0, "allow": 1}


def quotations(source: bytes) -> list[str]:
    calls = [each for each in ast.walk(ast.parse(source)) if isinstance(each, ast.Call)]
    arguments = [
        call.args[POSITION_OF_QUOTATION[call.func.attr]]
        for call in calls
        if isinstance(call.func, ast.Attribute) and call.func.attr in POSITION_OF_QUOTATION
    ]
    return [each.value for each in arguments if isinstance(each, ast.Constant)]


def test_the_manual_has_the_words_that_tests_of_procedures_quote() -> None:
    manual = plain("\n".join(page.read_text(encoding="utf-8") for page in (ROOT / "docs").rglob("*.md")))
    files = [each for each in (ROOT / "tests/process/procedures").glob("*.py") if each.name != "test_harness.py"]
    quoted = [(file.name, words) for file in files for words in quotations(file.read_bytes())]
    assert quoted
    gone = [f"{name}: {words}" for name, words in quoted if plain(words) not in manual]
    assert not gone, f"the manual lacks these words. Quote the new ones in tests/process/procedures: {gone}"
