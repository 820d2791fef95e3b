"""Both take the same policies, and they mean the same. Only levels with capital letters may give less here.

pyconsul also refuses a policy with a restriction that has no effect.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random

import pytest

from compat.real_consul.policies import QUESTIONS, WRITTEN, PolicyClient, some
from tests.kit.processes import AgentProcess

# Consul may have to be built.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.access_control]

RESTRICTS = re.compile('"(Deny|DENY|Read|READ)"')


@pytest.mark.parametrize("generated", [80, 400])
@pytest.mark.parametrize("default", ["deny", "allow"])
def test_acl_policies_are_validated_like_in_consul_and_never_grant_more(
    start: Callable[..., AgentProcess], default: str, generated: int
) -> None:
    more = f'-hcl=acl {{ default_policy = "{default}" }}'
    both = [start(more, real=real).http_url for real in (True, False)]
    random = Random(default)
    # Consul 1.12 has no peerings.
    texts = [text for text in (*WRITTEN, *(some(random) for _ in range(generated))) if "peering" not in text.lower()]
    questions = [question for question in QUESTIONS if question[0] != "peering"]
    with closing(PolicyClient(both[0], questions)) as theirs, closing(PolicyClient(both[1], questions)) as ours:
        different = list(differences(theirs, ours, texts))
    assert not different, "\n\n".join(different)


def differences(theirs: PolicyClient, ours: PolicyClient, texts: list[str]) -> Iterator[str]:
    for number, text in enumerate(texts):
        name = f"p{number}"
        refusals = [server.policy(name, text) for server in (theirs, ours)]
        if any(refusals):
            if not all(refusals) and (refusals[0] or "would allow more than it says" not in refusals[1]):
                yield f"{text}: {refusals}"
            continue
        there, here = (int(server.answers(server.token(name)), 16) for server in (theirs, ours))
        if here & ~there or (here != there and not RESTRICTS.search(text)):
            yield text
