"""One name for each idea, and no import cycles."""

import re
from collections import Counter
from functools import cache
from graphlib import TopologicalSorter

import grimp

import pyconsul.raft
from tests.support.paths import ROOT

RELEASED = ("pyconsul/client/", "pyconsul/testing/", "pyconsul/agent/embedded.py")
"""Their names cannot change."""
RELEASED_DURATIONS = re.compile(r"(\w*timeout|retry|wait|ttl|grace)_s")


@cache
def internal_sources():
    paths = (path for top in ("pyconsul", "cli") for path in (ROOT / top).rglob("*.py"))
    return {name: path.read_text() for path in paths if not (name := str(path.relative_to(ROOT))).startswith(RELEASED)}


def test_no_modules_import_each_other():
    """Imports for types and inside functions count. A CycleError names the modules."""
    graph = grimp.build_graph("pyconsul", "pyconsul_cli", cache_dir=None)
    order = list(
        TopologicalSorter(
            {each: graph.find_modules_directly_imported_by(each) for each in graph.modules}
        ).static_order()
    )
    assert order.index("pyconsul.raft.state") < order.index("pyconsul.raft.core")


def test_no_two_classes_share_a_name():
    names = Counter(name for text in internal_sources().values() for name in re.findall(r"\nclass ([A-Z]\w*)", text))
    assert [name for name, count in names.items() if count > 1] == []


def test_internal_names_of_durations_do_not_abbreviate_seconds_to_s():
    texts = [text for text in internal_sources().values() if re.search(r"_[sS]\b", text)]
    names = {name for text in texts for name in re.findall(r"\b\w+_[sS]\b", text)}
    assert [name for name in names if not RELEASED_DURATIONS.fullmatch(name)] == []


def test_consuls_response_headers_are_rendered_in_one_module():
    found = [name for name, text in internal_sources().items() if re.search(r'b"[^"\n]*X-(Consul|Pyconsul)-', text)]
    assert found == ["pyconsul/net/http/response_info.py"]


def test_the_raft_package_still_exports_the_released_aliases_role_and_change():
    assert (pyconsul.raft.Role, pyconsul.raft.Change) == (pyconsul.raft.RaftRole, pyconsul.raft.MembershipChange)
