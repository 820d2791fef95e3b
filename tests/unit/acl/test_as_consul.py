"""The policies of a snapshot of Consul 1.16.1 mean what they mean there. ``compat/real_consul/policies.py`` made it."""

import json
from pathlib import Path

import pytest

from pyconsul.acl.rules import DENY_ALL_RULES, RulesError, has_capital_levels, parse_rules
from pyconsul.model.acl import Policy
from pyconsul.testing.local_backend import tokens_of
from tests.kit.memory import MemoryAgent

DATA = Path(__file__).parent / "data"
MANAGEMENT = "11111111-2222-3333-4444-555555555555"
RECORDED = json.loads((DATA / "policies.json").read_text())
ASKED_AT_ONCE = 64


async def restored(*, default: bool = False) -> MemoryAgent:
    agent = MemoryAgent()
    agent.api.resolver = await tokens_of(agent.backend, MANAGEMENT, default=default)
    archive = (DATA / "policies.snap").read_bytes()
    assert (await agent.respond("PUT", "/v1/snapshot", archive, MANAGEMENT)).status == 200
    return agent


async def allowed(agent: MemoryAgent, secret: str) -> list[bool]:
    questions = [question.partition(" ") for question in RECORDED["questions"]]
    asked = [
        {"Resource": right.split(":")[0], "Access": right.split(":")[1], "Segment": name}
        for right, _, name in questions
    ]
    found: list[bool] = []
    for at in range(0, len(asked), ASKED_AT_ONCE):
        answers = await agent.ask("POST", "/v1/internal/acl/authorize", asked[at : at + ASKED_AT_ONCE], token=secret)
        found += [answer["Allow"] for answer in answers]
    return found


@pytest.mark.parametrize("default", [False, True])
async def test_every_token_may_do_what_it_may_do_in_consul(default: bool) -> None:
    """Levels with capital letters may forbid more (test_capitals.py)."""
    agent = await restored(default=default)
    acl = agent.backend.consensus.store.acl
    wrong = []
    for secret, answers in RECORDED["answers"].items():
        wanted = [bit == "1" for bit in f"{int(answers[default], 16):b}"[1:]]
        token = acl.tokens.get(secret)
        assert token is not None
        may_give_less = any(map(has_capital_levels, acl.policies_of(token)))
        different = [
            f"{question}: {want}"
            for question, want, got in zip(RECORDED["questions"], wanted, await allowed(agent, secret), strict=True)
            if want != got and (got or not may_give_less)
        ]
        if different:
            wrong.append(([policy.text for policy in acl.policies_of(token)], different[:5]))
    assert not wrong, "\n".join(map(str, wrong))
    assert len(RECORDED["answers"]) > 100


async def test_a_newly_written_policy_grants_what_it_grants_in_consul() -> None:
    agent = await restored()
    policies: list[Policy] = list(agent.backend.consensus.store.acl.policies.values())
    assert len(policies) > 150
    for policy in policies:
        assert policy.rules != DENY_ALL_RULES
        assert parse_rules(policy.text) == policy.rules


@pytest.mark.parametrize("text", RECORDED["refused"])
def test_policies_that_consul_refuses_are_refused_with_the_same_kind_of_error(text: str) -> None:
    with pytest.raises(RulesError) as refused:
        parse_rules(text)
    assert str(refused.value).split(":")[0] == RECORDED["refused"][text].split(":")[0]
