"""The cells of tokens × requests × routes, and what a federation answers in each."""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from itertools import groupby
from string import Template
from typing import NamedTuple

from compat.real_consul.acl_data import SECRETS, SEEDED
from compat.real_consul.acl_requests import DNS, REQUESTS, Request
from compat.real_consul.federation import (
    ASKING,
    CONSUL_CLIENT,
    OUR_CLIENT,
    ROUTES,
    SERVER,
    Federation,
    Route,
    default_token,
)

SIDE_BY_SIDE = 300


class Cell(NamedTuple):
    token: str
    route: Route
    request: Request

    def __str__(self) -> str:
        return f"{self.token} | {self.route} | {self.request}"

    def in_reference(self) -> Cell:
        """Where ours has our client agent, the reference has Consul's."""
        agent = CONSUL_CLIENT if self.route.agent == OUR_CLIENT else self.route.agent
        return self._replace(route=self.route._replace(agent=agent))


class Answer(NamedTuple):
    """``status``: of HTTP, or the response code of DNS. ``names``: the seeded data that it shows."""

    status: int | str
    names: frozenset[str]
    text: str

    def __str__(self) -> str:
        return f"{self.status} {sorted(self.names)} {'' if self.succeeded else self.text}"

    @property
    def succeeded(self) -> bool:
        return self.status in (200, "NOERROR")

    def gives_more_than(self, other: Answer) -> bool:
        return (self.succeeded and not other.succeeded) or not self.names <= other.names

    def is_like(self, other: Answer) -> bool:
        return self.status == other.status and (self.names == other.names or not self.succeeded)


def cells(routes_max: int) -> list[Cell]:
    """The cells with up to ``routes_max`` routes for each token, request and kind of agent.

    The routes take turns, so even with one, each of them gets each token and each request.
    """
    found = []
    for r, request in enumerate(REQUESTS):
        for agent in (SERVER, OUR_CLIENT, CONSUL_CLIENT):
            routes = [route for route in ROUTES if route.agent == agent and consul_serves(request, route)]
            shift = r + 4 * (agent == SERVER)  # both kinds of client agents share the answers of the reference
            for t, token in enumerate(SECRETS):
                first = (t + shift) % len(routes)
                chosen = (routes[first:] + routes[:first])[:routes_max]
                found += [Cell(token, route, request) for route in chosen]
    return found


def consul_serves(request: Request, route: Route) -> bool:
    """Where it does not, whatever the token, its answer says nothing about rights."""
    if not route.is_remote:
        return True
    if request.path == "/v1/session/create":
        return route.agent == SERVER
    if request.path in ("/v1/acl/auth-methods", "/v1/acl/binding-rules"):
        return route.entry != ASKING
    return not request.local


def answers(federation: Federation, ids: dict[str, dict[str, str]], wanted: Iterable[Cell]) -> dict[Cell, Answer]:
    """Consul's gRPC client repeats a refused subscription for most of a minute, so those are asked side by side."""

    def batch(cell: Cell) -> tuple[str, str, str, bool]:
        return cell.token, cell.route.agent, cell.route.entry, cell.request.method == DNS or not SECRETS[cell.token]

    def one(cell: Cell) -> Answer:
        if cell.request.method == DNS:
            return lookup(federation, cell)
        return call(federation, ids[cell.route.target], cell)

    found, streaming = {}, {}
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        for (token, agent, entry, by_default), group in groupby(sorted(wanted, key=batch), batch):
            with default_token(federation.agents[agent, entry], SECRETS[token]) if by_default else nullcontext():
                for cell in group:
                    if cell.request.streams and not by_default:
                        streaming[cell] = pool.submit(one, cell)
                    else:
                        found[cell] = one(cell)
    return found | {cell: future.result() for cell, future in streaming.items()}


def lookup(federation: Federation, cell: Cell) -> Answer:
    status, text = federation.lookup(cell.route, cell.request.path, cell.request.body)
    return Answer(status, frozenset(SEEDED.findall(text)), "")


def call(federation: Federation, ids: dict[str, str], cell: Cell) -> Answer:
    token, route, request = cell
    path, body = (
        Template(each).substitute(ids, token=list(SECRETS).index(token)) for each in (request.path, request.body)
    )
    response = federation.request(route, SECRETS[token], request.method, path, body.encode(), request.streams)
    text = response.body.decode("latin-1")
    names = set(SEEDED.findall(text))
    if response.status != 200:  # an error may repeat what was asked
        names -= set(SEEDED.findall(path + body))
    elif path == "/v1/internal/acl/authorize" and not response.json()[0]["Allow"]:
        return Answer("not allowed", frozenset(), "")
    return Answer(response.status, frozenset(names), text[:200])
