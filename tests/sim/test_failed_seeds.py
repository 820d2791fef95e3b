"""Replays the seeds that have ever failed (seeds.toml), and checks that the tests of their scenarios exist."""

import ast
import re
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest

from tests.sim import agent_cluster, operator_cluster, overlay_run, raft_cluster, server_cluster
from tests.sim.runtime import Violation
from tests.support.paths import ROOT

SIMULATORS = {
    "raft": raft_cluster.run_seed,
    "servers": server_cluster.run_seed,
    "agents": agent_cluster.run_seed,
    "operator": operator_cluster.run_seed,
    "overlay": overlay_run.run_disaster,
}


class Finding(msgspec.Struct, forbid_unknown_fields=True):
    """seeds.toml explains the fields."""

    simulator: str
    seeds: Annotated[list[int], msgspec.Meta(min_length=1)]
    showed: str
    tests: Annotated[list[str], msgspec.Meta(min_length=1)]
    options: dict[str, Any] = {}
    open_violation: str | None = None


SEEDS_FILE = Path(__file__).with_name("seeds.toml")
FINDINGS = msgspec.toml.decode(SEEDS_FILE.read_bytes(), type=dict[str, list[Finding]])["finding"]
GATE, SLOW = pytest.mark.gate, pytest.mark.slow


@pytest.mark.parametrize(
    ("finding", "seed"),
    [
        pytest.param(each, seed, id=f"{each.simulator}-{seed}", marks=GATE if each.simulator == "raft" else SLOW)
        for each in FINDINGS
        for seed in each.seeds
    ],
)
def test_a_seed_that_once_failed_passes(finding: Finding, seed: int) -> None:
    try:
        SIMULATORS[finding.simulator](seed, **finding.options)
    except Violation as violation:
        if finding.open_violation and re.search(finding.open_violation, str(violation)):
            # Not strict, unlike its scenario: any change may make a seed miss the bug.
            pytest.xfail(f"open bug: {finding.showed}")
        raise


def decorators_of(test: str) -> str:
    """The source of a test's decorators. Fails if there is no such test."""
    path, _, name = test.partition("::")
    for node in ast.parse((ROOT / path).read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == name and name.startswith("test_"):
            return "\n".join(map(ast.unparse, node.decorator_list))
    pytest.fail(f"{test} does not exist: correct its name in tests/sim/seeds.toml")


@pytest.mark.parametrize("finding", FINDINGS, ids=lambda each: f"{each.simulator}-{each.seeds[0]}")
def test_regression_tests_cited_in_seeds_toml_exist_and_are_marked_xfail_exactly_while_their_bug_is_open(
    finding: Finding,
) -> None:
    for test in finding.tests:
        assert ("mark.xfail" in decorators_of(test)) == bool(finding.open_violation), (
            f"mark {test} xfail if and only if its finding in tests/sim/seeds.toml has open_violation"
        )
