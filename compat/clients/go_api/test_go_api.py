"""Consul's own Go client, with the test suite that its makers use."""

import re
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from compat.clients.go_api.not_passing import NOT_PASSING
from compat.clients.go_api.suite import Suite, suite

ACCESS_CONTROL = re.compile("ACL|Token|AuthMethod")


@pytest.fixture(scope="module")
def client() -> Iterator[Suite]:
    with TemporaryDirectory(prefix="go-api-") as folder:  # a Unix socket's path may have 107 characters only
        yield suite(Path(folder))


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(
    "with_acl", [pytest.param(True, marks=pytest.mark.access_control), False], ids=["access control", "others"]
)
def test_go_client_test_suite_passes_except_for_the_listed_failures(client: Suite, with_acl: bool) -> None:
    """In two parts, since CI never retries the first."""
    assert NOT_PASSING.keys() <= {test.name for test in client.tests}
    tests = [test for test in client.tests if bool(ACCESS_CONTROL.search(test.name)) == with_acl]
    assert tests
    outcomes = client.run(tests)
    for _ in range(5):
        again = [test for test in tests if outcomes[test.name].unlucky and test.name not in NOT_PASSING]
        if again:
            print("These got no agent, and start again:", *(test.name for test in again))
        outcomes.update(client.run(again, at_once=1))
    failed = {name for name, outcome in outcomes.items() if not outcome.passed}
    print(f"{len(outcomes) - len(failed)} of {len(outcomes)} pass")
    for name in sorted(failed - NOT_PASSING.keys()):
        print(f"=== {name}\n{outcomes[name].output[-4000:]}")
    assert failed == NOT_PASSING.keys() & outcomes.keys()
