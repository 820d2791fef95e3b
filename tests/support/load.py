"""Clients that use a cluster while a test changes it. history.py checks afterwards what they saw."""

import http.client
import json
import random
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Protocol

from tests.kit.processes import Response
from tests.support import history

OPERATIONS_PER_KEY = 150
LOCKERS = 3
LAST_READER = 99
MORTAL = {"LockDelay": "0s", "TTL": "86400s"}
"""A session that ends when the node of its agent fails."""
IMMORTAL = {**MORTAL, "NodeChecks": []}


class Asked(Protocol):
    """An agent, for those who only send requests."""

    name: str

    def request(self, method: str, path: str, body: bytes = b"", timeout_s: float = 15.0) -> Response: ...


@contextmanager
def under_load(
    agents: Sequence[Asked],
    book: history.Book,
    chance: random.Random,
    clients: int,
    session: Mapping[str, object] = MORTAL,
) -> Iterator[None]:
    """During the block, so many clients read and write keys, and others compete for a lock, with such sessions."""
    stop = threading.Event()
    kinds: list[Callable[..., None]] = [work] * clients + [partial(lock, session=session)] * LOCKERS
    threads = [
        threading.Thread(target=kind, args=(number, agents, book, stop, chance.getrandbits(32)))
        for number, kind in enumerate(kinds)
    ]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def work(client: int, agents: Sequence[Asked], book: history.Book, stop: threading.Event, seed: int) -> None:
    """One client: an operation, its answer or none, the next; half of the time at the same agent as before."""
    chance = random.Random(seed)
    agent = chance.choice(agents)
    known: dict[str, tuple[str | None, int]] = {}  # key -> value and index that this client saw last
    number = 0
    while not stop.is_set():
        number += 1
        if chance.random() < 0.5:
            agent = chance.choice(agents)
        key = book.key(chance, OPERATIONS_PER_KEY)
        kind = chance.random()
        value = f"{client}-{number}"
        if kind < 0.5:
            mode = chance.choice(["", "", "consistent"])
            call = book.call(client, "read", key, None, mode)
            target, method, body = f"/v1/kv/{key}?{mode}", "GET", b""
        elif kind < 0.75 or key not in known:
            call = book.call(client, "write", key, value, "")
            target, method, body = f"/v1/kv/{key}", "PUT", value.encode()
        elif kind < 0.95:
            expected, index = known[key]
            call = book.call(client, "cas", key, [expected, value], "")
            target, method, body = f"/v1/kv/{key}?cas={index}", "PUT", value.encode()
        else:
            call = book.call(client, "delete", key, None, "")
            target, method, body = f"/v1/kv/{key}", "DELETE", b""
        try:
            answer = agent.request(method, target, body, timeout_s=4.0)
        except OSError, http.client.HTTPException:
            book.unanswered(call)
            stop.wait(0.1)
            continue
        if answer.status == 404 and method == "GET":
            known[key] = (None, 0)
            book.answered(call, None)
        elif answer.status != 200:
            book.unanswered(call)
            stop.wait(0.1)
        elif method == "GET":
            found = answer.json()[0]
            seen = history.decoded(found["Value"])
            known[key] = (seen, found["ModifyIndex"])
            book.answered(call, seen)
        else:
            book.answered(call, answer.body.strip() == b"true")


def lock(
    client: int,
    agents: Sequence[Asked],
    book: history.Book,
    stop: threading.Event,
    seed: int,
    session: Mapping[str, object],
) -> None:
    """Takes the one lock, keeps it a little, and lets go, over and over."""
    chance = random.Random(seed)
    id_ = ""
    while not stop.wait(0.05):
        agent = chance.choice(agents)
        try:
            if not id_:
                body = json.dumps(session).encode()
                answer = agent.request("PUT", "/v1/session/create", body, timeout_s=4.0)
                id_ = answer.json()["ID"] if answer.status == 200 else ""
                continue
            answer = agent.request("PUT", f"/v1/kv/lock?acquire={id_}", id_.encode(), timeout_s=4.0)
            if answer.status == 500 and b"invalid session" in answer.body:
                id_ = ""  # its node had failed
            if answer.status != 200 or answer.body.strip() != b"true":
                continue
            # Held for sure from the answer on until the release is sent, unless the session ends: then that is told.
            since = book.now()
            stop.wait(chance.uniform(0.01, 0.3))
            until = book.now()
            answer = agent.request("PUT", f"/v1/kv/lock?release={id_}", id_.encode(), timeout_s=4.0)
            if answer.status == 200 and answer.body.strip() == b"true":
                book.held(client, since, until)
        except OSError, http.client.HTTPException, ValueError:
            continue


def reads(agent: Asked) -> bool:
    return agent.request("GET", "/v1/kv/anything?consistent").status == 404


def last_reads(agents: Sequence[Asked], book: history.Book) -> None:
    """What is there in the end, asked everywhere: an acknowledged write that vanished has no explanation then."""
    for key in sorted(book.keys):
        for agent in agents:
            call = book.call(LAST_READER, "read", key, None, "consistent")
            answer = agent.request("GET", f"/v1/kv/{key}?consistent")
            assert answer.status in (200, 404), answer
            book.answered(call, history.decoded(answer.json()[0]["Value"]) if answer.status == 200 else None)
