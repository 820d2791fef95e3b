"""No token gets more from our datacenters than from Consul's, by any route; and none keeps what was taken from it.

It is one test, because starting the agents costs much of it. ``-s`` shows the size of the matrix and what differs.

A route is a server, our client agent or Consul's, in each datacenter for each datacenter. One secondary datacenter
replicates tokens, and one does not. The figures in compat/README.md are from

    python3 dev.py test -s -m soak compat/real_consul/test_permissions.py
"""

from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.acl_data import TOKENS, seed, wait_until_settled
from compat.real_consul.acl_matrix import Answer, Cell, answers, cells
from compat.real_consul.acl_requests import DNS
from compat.real_consul.federation import ASKING, DATACENTERS, PRIMARY, Federation
from compat.real_consul.revocation import EXPIRY, REVOCATIONS, revoked_after
from tests.kit.processes import CLOCK, AgentProcess
from tests.support.soak import scaled

pytestmark = [pytest.mark.timeout(3600), pytest.mark.access_control]  # Consul may have to be built

SIZES = [
    pytest.param(1, marks=pytest.mark.slow, id="some"),
    pytest.param(scaled(len(DATACENTERS) ** 2, at_least=2), marks=pytest.mark.soak, id="more"),
]

MORE, UNEXPLAINED = "gives more", "differs for no known reason"
HOMES = {kind: dc for kind, (dc, fields) in TOKENS.items() if fields.get("Local")}
INVALID = "unknown", "revoked", "expired"
NOT_AS_IN_1_12 = (
    "/v1/operator/usage",
    "/v1/agent/token/config_file_service_registration",
    "/v1/health/connect/team-db",
    "team-web.connect",
    "/v1/query/open-failover/execute",
)
"""Requests that Consul 1.12.9 cannot judge. It lacks the first two, and has other rules for the rest."""


def verdict(cell: Cell, ours: Answer, consuls: Answer) -> str:
    if ours.gives_more_than(consuls):
        return MORE
    if ours.is_like(consuls):
        return "the same"
    return next((reason for reason, holds in reasons(cell, ours, consuls).items() if holds), UNEXPLAINED)


def reasons(cell: Cell, ours: Answer, consuls: Answer) -> dict[str, bool]:
    """Why a cell may give less than Consul's, or refuse in another way."""
    token, route, (method, path, _, _) = cell
    home, refused = HOMES.get(token), ours.status in (403, "SERVFAIL")
    is_away = home is not None and route.entry != home
    is_lent = "team-lent" in path
    is_shared = path.startswith(("/v1/acl/", "/v1/config", "/v1/connect/intentions"))
    is_for_primary = path == "/v1/acl/tokens" or (is_shared and method != "GET")
    return {
        "a local token of the primary is refused in dc2, where Consul takes it for one without rights": (
            refused and route.target == ASKING and (is_lent or (home == PRIMARY and is_away))
        ),
        "DNS refuses a default token that is local to another datacenter": refused and method == DNS and is_away,
        "what the primary does is asked by way of the datacenter in ?dc=, where its local tokens do not hold": (
            refused and is_for_primary and home == PRIMARY and route.is_remote and route.target != PRIMARY
        ),
        "a prepared query with a token of its own is refused to an invalid token": (
            refused and (is_lent or "team-captured" in path) and (token in INVALID or is_away)
        ),
        "following the proxies of a service that may not be read is refused, where Consul gives none": (
            refused and cell.request.streams and "/connect/" in path and not consuls.names
        ),
        "what may not be read is not found, where Consul refuses": (
            (ours.status, consuls.status) in ((404, 403), ("NXDOMAIN", "SERVFAIL"))
            and ("/intentions/exact" in path or path.endswith(".connect"))
        ),
        "refused with 403, where Consul says 500": (ours.status, consuls.status) == (403, 500),
    }


def compare(ours: dict[Cell, Answer], reference: dict[Cell, Answer]) -> None:
    verdicts = {cell: verdict(cell, answer, reference[cell.in_reference()]) for cell, answer in ours.items()}
    tokens, routes, requests = (len(set(each)) for each in zip(*ours, strict=True))
    granted = sum(answer.succeeded for answer in ours.values())
    print(f"{len(ours)} cells of {tokens} tokens, {requests} requests and {routes} routes; {granted} succeed")
    for name, count in Counter(verdicts.values()).most_common():
        print(f"{count:7} {name}")
    wrong = [
        f"{name}: {cell}\n    ours:   {ours[cell]}\n    Consul: {reference[cell.in_reference()]}"
        for name in (MORE, UNEXPLAINED)
        for cell in verdicts
        if verdicts[cell] == name
    ]
    assert not wrong, "\n".join(wrong[:100])


@pytest.mark.parametrize("routes_max", SIZES)
def test_no_token_gets_more_access_than_in_consul_through_any_agent_or_datacenter(
    start: Callable[..., AgentProcess], consul: str, tmp_path: Path, routes_max: int
) -> None:
    matrix = [cell for cell in cells(routes_max) if cell.request.path not in NOT_AS_IN_1_12]
    with ExitStack() as our_agents, ExitStack() as consuls_agents:
        ours = Federation(our_agents, start, consul, tmp_path / "ours", real=False)
        our_ids = seed(ours)
        reference = Federation(consuls_agents, start, consul, tmp_path / "reference", real=True)
        reference_ids = seed(reference)

        longest_s = 0.0
        for revocation in REVOCATIONS:
            began = CLOCK.monotonic()
            with revoked_after(ours, revocation) as reads:
                print(f"{revocation.name}: {reads} reads")
            longest_s = max(longest_s, CLOCK.monotonic() - began)
        # The token must last until all reads have begun, however slow the machine is. Meanwhile, Consul is asked.
        with revoked_after(ours, EXPIRY, ExpirationTTL=f"{max(60, round(5 * longest_s))}s") as reads, consuls_agents:
            print(f"{EXPIRY.name}: {reads} reads")
            wait_until_settled(reference)
            expected = answers(reference, reference_ids, dict.fromkeys(cell.in_reference() for cell in matrix))

        wait_until_settled(ours)
        found = answers(ours, our_ids, matrix)
    compare(found, expected)
