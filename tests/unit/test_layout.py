"""Rules for the files in ``tests`` and ``compat``: what they import, how they read logs, and their use of real time."""

import ast
import re
from collections.abc import Iterator
from functools import cache

import pytest

from tests.support.paths import ROOT

SHARED = ("tests.support.", "tests.kit.", "tests.releases.released.")
IMPORT = re.compile(r"^ *((?:from|import) (?:tests|compat)\b[\w., ]*(?:\([^)]*\))?)", re.MULTILINE)
"""Parsing whole files would take seconds."""
REAL_TIME = re.compile(r"\b(time\.(sleep|(time|monotonic|perf_counter)(_ns)?)|datetime\.(utc)?now|date\.today)\b")
MARK = "pytest.mark.virtual_time"
LOG_READ = re.compile(r"\.log\(\)|\blog(_path)?\.read_text\(")


@cache
def sources(package: str) -> dict[str, str]:
    paths = (ROOT / package.replace(".", "/")).rglob("*.py")
    return {path.relative_to(ROOT).as_posix(): path.read_text() for path in paths}


def imports_of(package: str) -> Iterator[tuple[str, str]]:
    """The file and the full name of each import from the two packages. Each name ends with a dot."""
    for path, text in sources(package).items():
        for node in ast.parse("\n".join(IMPORT.findall(text))).body:
            start = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            yield from ((path, f"{start}{alias.name}.") for alias in node.names)


def uses_of_real_time(text: str) -> Iterator[int]:
    """The lines that read a real clock or sleep. A helper may await a sleep if any test of its file is marked."""
    if not (REAL_TIME.search(text) or re.search(r"from time import|asyncio\.sleep\((?!0\))", text)):
        return
    parts = ast.parse(text).body
    all_marked = any(
        re.match(f"pytestmark = .*{MARK}", ast.unparse(part)) for part in parts if type(part) is ast.Assign
    )
    for part in parts:
        is_test = getattr(part, "name", "").startswith("test_")
        is_virtual = all_marked or MARK in (map(ast.unparse, part.decorator_list) if is_test else text)
        for node in ast.walk(part):
            match node:
                case ast.Attribute(ast.Name(owner) | ast.Attribute(attr=owner), name) if REAL_TIME.fullmatch(
                    f"{owner}.{name}"
                ):
                    yield node.lineno
                case ast.ImportFrom("time", names) if any(REAL_TIME.fullmatch(f"time.{each.name}") for each in names):
                    yield node.lineno
                case ast.Await(ast.Call(ast.Attribute(ast.Name("asyncio"), "sleep"), [delay, *_])):
                    if not is_virtual and ast.unparse(delay) != "0":
                        yield node.lineno


def expects_log_line(condition: ast.AST) -> bool:
    """Whether a condition reads a log, and searches it for something that has to be there."""
    match condition:
        case ast.UnaryOp(ast.Not()) | ast.Call(ast.Name("wait_for_log")):
            return False
        case (
            ast.Compare(_, [ast.In()], [searched])
            | ast.Call(ast.Attribute(searched, "count"))
            | ast.Call(ast.Attribute(_, "search" | "findall"), [_, searched, *_] | [searched])
            | ast.Call(ast.Name("any"), [ast.GeneratorExp(_, [ast.comprehension(_, searched)])])
        ) if LOG_READ.search(code := ast.unparse(searched)) and not code.startswith("wait_for_log("):
            return True
    return any(map(expects_log_line, ast.iter_child_nodes(condition)))


def direct_log_searches(text: str) -> Iterator[int]:
    """The lines that assert or poll for a log line without ``wait_for_log``, or keep a whole log to do so later."""
    if not LOG_READ.search(text):
        return
    for node in ast.walk(ast.parse(text)):
        match node:
            case ast.Assert(condition) | (ast.Call(ast.Name("wait_for" | "eventually")) as condition):
                if expects_log_line(condition):
                    yield node.lineno
            case ast.Assign(_, ast.Call(ast.Attribute(_, "log"), [])):
                yield node.lineno


@pytest.mark.parametrize("package", ["tests", "compat", "tests.support"])
def test_a_test_package_imports_only_itself_and_the_shared_support_code(package: str) -> None:
    """The benchmarks also use the simulator and the floods."""
    imports = [(path, name) for path, name in imports_of(package) if not path.startswith("compat/bench/")]
    assert imports, f"IMPORT matches no import in {package}: correct the pattern"
    found = [f"{path} imports {name[:-1]}" for path, name in imports if not name.startswith((f"{package}.", *SHARED))]
    assert not found, f"move the shared code to tests/support: {found}"


@pytest.mark.parametrize("package", ["tests", "compat"])
def test_nothing_is_imported_from_a_test_file(package: str) -> None:
    found = [f"{path} imports {name[:-1]}" for path, name in imports_of(package) if ".test_" in name]
    assert not found, f"move what is shared to a module without tests: {found}"


def test_no_unit_test_sleeps_or_reads_a_real_clock() -> None:
    on_simulated_loop = "tests/unit/server/replication/health_kit.py"
    files = {path: text for path, text in sources("tests.unit").items() if path != on_simulated_loop}
    found = [f"{path}:{line}" for path, text in files.items() for line in uses_of_real_time(text)]
    assert not found, f"use tests/kit/virtual_time.py, or a clock that the test sets: {found}"


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("began = time.monotonic()", [1]),
        ("from time import sleep", [1]),
        ("datetime.datetime.now()", [1]),
        ("script = 'time.sleep(1)'", []),
        ("async def test_a(): await asyncio.sleep(0)", []),
        ("async def helper(): await asyncio.sleep(1)", [1]),
        (f"@{MARK}\nasync def test_a(): await asyncio.sleep(1)\nasync def test_b(): await asyncio.sleep(1)", [3]),
        (f"pytestmark = {MARK}\nasync def test_a():\n await asyncio.sleep(1)\n time.sleep(1)", [4]),
    ],
)
def test_the_real_time_detector_flags_real_clocks_and_sleeps_but_not_virtual_ones(text: str, lines: list[int]) -> None:
    assert list(uses_of_real_time(text)) == lines


@pytest.mark.parametrize("package", ["tests", "compat"])
def test_tests_wait_for_expected_log_lines_instead_of_searching_the_log_directly(package: str) -> None:
    """A thread writes an agent's log, so a line may be missing right after the action that causes it."""
    found = [f"{path}:{line}" for path, text in sources(package).items() for line in direct_log_searches(text)]
    assert not found, f"use wait_for_log of tests/kit/processes.py: {found}"


@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        ("assert 'a' in agent.log()", True),
        ("assert ready and 'a' in log.read_text()", True),
        ("assert all('a' in each.log() for each in agents)", True),
        ("assert any('a' in line for line in agent.log().splitlines())", True),
        ("assert agent.log().count('a') == 1", True),
        ("assert re.search('a', agent.log())", True),
        ("wait_for('a line', lambda: 'a' in agent.log())", True),
        ("log = agent.log()", True),
        ("assert 'a' not in agent.log()", False),
        ("assert not any('a' in each.log() for each in agents)", False),
        ("assert agent.running, agent.log()", False),
        ("assert wait_for_log(lambda: agent.log()[before:], 'a').count('a') == 1", False),
    ],
)
def test_the_log_search_detector_flags_checks_for_presence_but_not_for_absence(text: str, is_refused: bool) -> None:
    assert any(direct_log_searches(text)) is is_refused


def test_no_web_server_of_the_tests_asks_a_resolver_for_its_own_name() -> None:
    users = {path for top in ("tests", "compat") for path, text in sources(top).items() if "HTTPServer" in text}
    found = sorted(users - {"tests/support/web_server.py", "tests/unit/test_layout.py"})
    assert not found, f"use WebServer of tests/support/web_server.py in place of HTTPServer: {found}"


def test_every_folder_with_modules_is_a_package() -> None:
    folders = {(ROOT / path).parent for top in ("tests", "compat") for path in sources(top)}
    found = sorted(str(folder.relative_to(ROOT)) for folder in folders if not (folder / "__init__.py").exists())
    assert not found, f"add an empty __init__.py to these folders: {found}"
