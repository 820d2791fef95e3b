"""Takes rights away while reads wait, are cached or are subscribed to, on every route; then changes the data."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import NamedTuple

from compat.real_consul.acl_data import rules
from compat.real_consul.federation import (
    ASKING,
    CONSUL_CLIENT,
    DATACENTERS,
    PRIMARY,
    ROUTES,
    Federation,
    Route,
    connect,
    default_token,
    is_readable,
    receive,
    send,
)
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api, wait_for

OLD, NEW = "198.51.100.1", "198.51.100.2"
"""The address of a node before and after the change. A key of this name comes with each."""
DEADLINE_S = 120.0
"""For TTLs of a second. What lasts until a blocking query or a cache of Consul ends by itself takes longer."""


class Grant(NamedTuple):
    """A token, its role, and their policy, as the API shows them. ``name`` is that of all that they may read."""

    name: str
    token: dict
    role: dict
    policy: dict


def delete_token(primary: AgentProcess, grant: Grant) -> None:
    call_api(primary, "DELETE", f"/v1/acl/token/{grant.token['AccessorID']}")


def unlink_policy(primary: AgentProcess, grant: Grant) -> None:
    call_api(primary, "PUT", f"/v1/acl/token/{grant.token['AccessorID']}", {"Description": "without rights"})


def empty_role(primary: AgentProcess, grant: Grant) -> None:
    call_api(primary, "PUT", f"/v1/acl/role/{grant.role['ID']}", {"Name": grant.name})


def delete_policy(primary: AgentProcess, grant: Grant) -> None:
    call_api(primary, "DELETE", f"/v1/acl/policy/{grant.policy['ID']}")


def narrow_policy(primary: AgentProcess, grant: Grant) -> None:
    narrow = {"Name": grant.name, "Rules": rules("other", "read", "key"), "Datacenters": grant.policy["Datacenters"]}
    call_api(primary, "PUT", f"/v1/acl/policy/{grant.policy['ID']}", narrow)


def let_expire(primary: AgentProcess, grant: Grant) -> None:
    def is_gone() -> bool:
        return primary.request("GET", "/v1/acl/token/self", token=grant.token["SecretID"]).status == 403

    wait_for("the token expires", is_gone, 3600)


class Revocation(NamedTuple):
    """``datacenters``: where the policy holds. ``link``: by which field the token has it."""

    name: str
    revoke: Callable[[AgentProcess, Grant], None]
    datacenters: tuple[str, ...] = DATACENTERS
    link: str = "Policies"


REVOCATIONS = [
    Revocation("token-deleted", delete_token),
    Revocation("policy-unlinked", unlink_policy),
    Revocation("role-emptied", empty_role, link="Roles"),
    Revocation("policy-narrowed", narrow_policy),
    Revocation("policy-of-dc1-narrowed", narrow_policy, (PRIMARY,)),
    Revocation("policy-of-dc2-deleted", delete_policy, (ASKING,)),
]
EXPIRY = Revocation("token-expired", let_expire)


class Read:
    """One that is made again and again."""

    def __init__(self, what: str, route: Route, ask: Callable[[], str]) -> None:
        self._what, self._route, self._ask = what, route, ask
        self.has_shown_new = False

    def __str__(self) -> str:
        return f"{self._what} at {self._route}"

    def shows(self, address: str) -> bool:
        text = self._ask()
        self.has_shown_new |= NEW in text
        return address in text


class BlockingQuery:
    """Asks again after each answer, as clients do: with its index, or from the start if it was refused."""

    def __init__(self, federation: Federation, route: Route, secret: str, path: str) -> None:
        self._connection = connect(federation.agent(route))
        self._secret, self._path = secret, route.path(path)
        self._latest = ""
        self._ask("1")

    def _ask(self, index: str) -> None:
        send(self._connection, self._secret, "GET", f"{self._path}&index={index}")

    def latest(self) -> str:
        """The last answer that has come."""
        if is_readable(self._connection):
            answer = receive(self._connection)
            self._latest = answer.body.decode()
            self._ask(answer.headers["x-consul-index"] if answer.status in (200, 404) else "1")
        return self._latest

    def close(self) -> None:
        self._connection.close()


def blocking_queries(
    stack: ExitStack, federation: Federation, route: Route, secret: str, revocation: Revocation
) -> Iterator[Read]:
    name = revocation.name
    for path in (f"/v1/kv/{name}/?keys&wait=10m", f"/v1/health/service/{name}?wait=10m"):
        query = stack.enter_context(closing(BlockingQuery(federation, route, secret, path)))
        yield Read(path, route, query.latest)


def http_read(federation: Federation, route: Route, secret: str, path: str) -> Read:
    def ask() -> str:
        answer = federation.request(route, secret, "GET", path)
        assert answer.status in (200, 403, 404), f"{path} at {route} is neither answered nor refused: {answer}"
        return answer.body.decode()

    return Read(path, route, ask)


def fresh_reads(federation: Federation, route: Route, secret: str, name: str) -> Iterator[Read]:
    """``wait``: an agent of Consul answers with nothing while it tries to subscribe again."""
    yield http_read(federation, route, secret, f"/v1/kv/{name}/?keys")
    yield http_read(federation, route, secret, f"/v1/health/service/{name}?cached&wait=50ms")
    for kind in ("node", "service"):
        yield Read(f"DNS {name}.{kind}", route, partial(addresses, federation, route, f"{name}.{kind}"))


def addresses(federation: Federation, route: Route, name: str) -> str:
    return federation.lookup(route, name, "A")[1]


def write(federation: Federation, revocation: Revocation, address: str) -> None:
    name = revocation.name
    node = {"Node": name, "Address": address, "Service": {"Service": name, "Port": 80}}
    for dc in revocation.datacenters:
        call_api(federation.server(dc), "PUT", "/v1/catalog/register", node)
        call_api(federation.server(dc), "PUT", f"/v1/kv/{name}/{address}", 1)


def new_grant(primary: AgentProcess, revocation: Revocation, fields: dict) -> Grant:
    name, link = revocation.name, [{"Name": revocation.name}]
    readable = rules(name, "read", "key", "node", "service")
    policy = {"Name": name, "Rules": readable, "Datacenters": revocation.datacenters}
    policy = call_api(primary, "PUT", "/v1/acl/policy", policy)
    role = call_api(primary, "PUT", "/v1/acl/role", {"Name": name, "Policies": link})
    return Grant(name, call_api(primary, "PUT", "/v1/acl/token", {revocation.link: link, **fields}), role, policy)


def wait_until(what: str, reads: list[Read], holds: Callable[[Read], bool]) -> None:
    """It has held for each of them. The failure names all for which it does not."""
    left = reads[::-1]

    def probe() -> bool:
        while left and holds(left[-1]):
            left.pop()
        return not left

    try:
        wait_for(what, probe, DEADLINE_S)
    except AssertionError as error:
        raise AssertionError("\n".join([what, *(str(read) for read in left if not holds(read))])) from error


@contextmanager
def revoked_after(federation: Federation, revocation: Revocation, **fields: str) -> Iterator[int]:
    """In the block, a token with these ``fields`` is reading; it yields the number of reads. Then it loses its rights.

    The same blocking queries with a management token tell when the change has arrived on each route.
    """
    name, primary = revocation.name, federation.server(PRIMARY)
    routes = [route for route in ROUTES if route.target in revocation.datacenters]
    write(federation, revocation, OLD)
    grant = new_grant(primary, revocation, fields)
    secret = grant.token["SecretID"]
    with ExitStack() as stack:
        for agent in federation.agents.values():
            stack.enter_context(default_token(agent, secret))
        plain = [http_read(federation, route, secret, f"/v1/catalog/service/{name}") for route in routes]
        wait_until(f"{name}: the token is known", plain, lambda read: read.shows(OLD))
        fresh = plain + [read for route in routes for read in fresh_reads(federation, route, secret, name)]
        # The cache of an agent of Consul keeps its last answer when the servers refuse to renew it.
        cached = {route: http_read(federation, route, secret, f"/v1/catalog/service/{name}?cached") for route in routes}
        fresh += [read for route, read in cached.items() if route.agent != CONSUL_CLIENT]
        waiting, witnesses = (
            [read for route in routes for read in blocking_queries(stack, federation, route, each, revocation)]
            for each in (secret, MANAGEMENT)
        )
        reads = list(dict.fromkeys([*waiting, *fresh, *cached.values()]))
        wait_until(f"{name}: the data is read", witnesses + reads, lambda read: read.shows(OLD))
        yield len(reads)

        revocation.revoke(primary, grant)
        wait_until(f"{name}: fresh reads are refused", fresh, lambda read: not read.shows(OLD))
        write(federation, revocation, NEW)
        wait_until(f"{name}: the change arrives", witnesses, lambda read: read.shows(NEW))
        wait_until(f"{name}: fresh reads are still refused", fresh, lambda read: not read.shows(OLD))
        delivered = [str(read) for read in reads if read.shows(NEW) or read.has_shown_new]
        assert not delivered, "\n".join([f"{name}: the change was delivered", *delivered])
