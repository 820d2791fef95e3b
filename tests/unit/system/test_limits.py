"""A limit that is reached is logged, and the manual lists it unless the message says enough."""

import re

from pyconsul.system import limits
from pyconsul.system.limits import limit_reached
from tests.support.paths import ROOT

INNER_LIMITS = {
    "dns.lookups", "dns.recursor_queries", "gossip.broadcast_bytes", "gossip.datagram_bytes", "gossip.held_joins",
    "gossip.indirect_probes", "gossip.name_conflicts", "gossip.queries", "gossip.snapshot_records", "gossip.states",
    "gossip.stream_bytes", "gossip.streams", "grpc.request_bytes", "grpc.streams", "history_searches",
    "identity_provider_requests", "name_lookups", "queued_input_bytes", "requests_without_leader", "rpc.large_replies",
    "rpc.requests", "rpc.streams", "rpc.unsent_bytes", "threads.certificates", "threads.check_files",
    "threads.docker_networks", "threads.gossip_streams", "threads.history", "threads.policies",
    "threads.shared", "threads.small_files", "threads.snapshot_archives", "top.measurements",
}  # fmt: skip
"""The manual leaves these out: an operator can neither set them nor plan for them, and the log names their effect."""


def test_reached_limit_is_logged_once_per_interval_with_its_total_count(reached_limits, monkeypatch):
    now = [100.0]
    monkeypatch.setattr(limits, "monotonic", lambda: now[0])
    for name in ("a", "a", "b", "a"):
        limit_reached(name, 7, "work waits")
    now[0] += limits.LOG_INTERVAL_SECONDS
    limit_reached("a", 7, "work waits")
    assert [(each["limit"], each["times_so_far"]) for each in reached_limits()] == [("a", 1), ("b", 1), ("a", 4)]


def test_the_manual_lists_all_limits_of_the_source_except_the_inner_ones():
    source = "".join(path.read_text() for path in (ROOT / "pyconsul").rglob("*.py"))
    pools = re.findall(r'\b(?:WorkThread|ThreadPool)\("([^"]+)"', source)
    names = {*re.findall(r'\blimit_reached\(\s*"([^"]+)"', source), *(f"threads.{name}" for name in pools)}
    page = (ROOT / "docs" / "reference" / "limits.md").read_text()
    rows = set(re.findall(r"^\| `([^`]+)` \|", page, re.MULTILINE))
    unlisted, gone, twice = names - rows - INNER_LIMITS, (rows | INNER_LIMITS) - names, rows & INNER_LIMITS
    assert not unlisted, (
        f"add a row to docs/reference/limits.md for {sorted(unlisted)}. "
        "A limit that an operator can neither set nor plan for goes into INNER_LIMITS of this file instead"
    )
    assert not gone, f"the source lacks {sorted(gone)}: remove each from docs/reference/limits.md or INNER_LIMITS"
    assert not twice, f"list {sorted(twice)} either in docs/reference/limits.md or in INNER_LIMITS, not in both"
