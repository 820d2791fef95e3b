"""A call whose argument has values of other types is refused or carried out, and never an error of this server."""

import json
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from compat.replay.consul_calls.conversation import STEPS
from pyconsul.rpc.consul.methods import METHODS
from tests.support.consul_client import CallError, ConsulClient, pack
from tests.support.consul_port import served_port

OTHERS: list[Any] = [None, 2**63, "\udcff", [["x"]], {"x": 1}]
PARTS = ("ACLToken", "Auth", "AuthMethod", "BindingRule", "Check", "Config", "Intention", "Policy", "Query", "Role")
"""What other calls have."""


def changed(argument: Any) -> Iterator[Any]:
    """The argument with one value of another type, at every depth."""
    items = argument.items() if isinstance(argument, dict) else enumerate(argument)
    for place, value in items:
        replaced = [other for other in OTHERS if type(other) is not type(value)]
        for other in [*replaced, *(changed(value) if isinstance(value, dict | list) else ())]:
            copy = argument.copy()
            copy[place] = other
            yield copy


KNOWN = list({json.dumps(step, sort_keys=True): step for step in STEPS}.values())
CALLS = [(method, other) for method, argument in KNOWN for other in changed(argument)]
CALLS += [
    (method, dict.fromkeys(PARTS, other))
    for method in sorted(METHODS.by_method.keys() - {method for method, _ in STEPS})
    for other in OTHERS
]


@pytest.fixture
async def client() -> AsyncIterator[ConsulClient]:
    async with served_port() as port:
        client = await ConsulClient.connect("127.0.0.1", port.number)
        yield client
        await client.close()


@pytest.mark.gate
async def test_rpc_arguments_of_wrong_types_never_cause_an_internal_error(
    client: ConsulClient, caplog: pytest.LogCaptureFixture
) -> None:
    failed = []
    for method, argument in CALLS:
        sent = pack(argument["Kind"]) + pack(argument) if method == "ConfigEntry.Apply" else argument
        try:
            await client.call(method, sent)
        except CallError as error:
            if "internal error" in str(error):
                failed.append((method, argument))
    reasons = {record.getMessage()[:200] for record in caplog.records if record.levelname == "ERROR"}
    assert not failed and not reasons, (failed[:3], len(failed), reasons)
