"""Programs that rely on a cluster while it changes: some watch a number, others hold a lock for as long as they run.

Each has a list of agents and asks the first one that answers.
"""

import http.client
import json
import threading
from collections.abc import Sequence
from contextlib import suppress
from itertools import cycle

from tests.kit.processes import Response, wait_for
from tests.support.load import Asked

NUMBER = "watched/number"
WAIT_SECONDS = 900
"""How long a watch waits: a change that it is not told of stays unseen until the test fails."""
SESSION = {"TTL": "20s", "NodeChecks": []}
RENEW_SECONDS = 2.0
AGAIN_SECONDS = 0.05


class Program:
    def __init__(self, agents: Sequence[Asked], stop: threading.Event) -> None:
        self.agents = agents
        self.stop = stop
        self.failure: Exception | None = None
        """A promise that was not kept."""
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self) -> None:
        try:
            self.work()
        except Exception as error:
            self.failure = error

    def work(self) -> None:
        raise NotImplementedError

    def ask(self, method: str, path: str, body: bytes = b"", timeout_s: float = 15.0) -> Response | None:
        """None after the end. Answers with an error count as none: the agents note them."""
        for agent in cycle(self.agents):
            if self.stop.is_set():
                break
            with suppress(OSError, http.client.HTTPException):
                answer = agent.request(method, path, body, timeout_s)
                if answer.status < 500:
                    return answer
            self.stop.wait(AGAIN_SECONDS)
        return None


class Watch(Program):
    """``seen``: the last number."""

    seen = 0

    def work(self) -> None:
        index = "0"
        while answer := self.ask("GET", f"/v1/kv/{NUMBER}?index={index}&wait={WAIT_SECONDS}s", b"", 2 * WAIT_SECONDS):
            if answer.status == 200:
                [entry] = answer.json()
                assert entry["Flags"] >= self.seen, f"{self.seen}, then {entry}"
                self.seen = entry["Flags"]
            index = answer.headers["x-consul-index"]


class Counter(Program):
    """Writes the next number when all watches have seen the last one."""

    number = 0

    def __init__(self, agents: Sequence[Asked], stop: threading.Event, watches: Sequence[Watch]) -> None:
        super().__init__(agents, stop)
        self.watches = watches

    def work(self) -> None:
        while self.ask("PUT", f"/v1/kv/{NUMBER}?flags={self.number + 1}"):
            self.number += 1
            wait_for(f"all watches see {self.number}", lambda: self.stop.is_set() or self.all_have_seen())

    def all_have_seen(self) -> bool:
        assert min(watch.seen for watch in self.watches) >= self.number, [watch.seen for watch in self.watches]
        return True


class Keeper(Program):
    """Holds the lock ``key``."""

    def __init__(self, agents: Sequence[Asked], stop: threading.Event, key: str) -> None:
        super().__init__(agents, stop)
        self.key = key
        self.session = ""

    def work(self) -> None:
        created = self.ask("PUT", "/v1/session/create", json.dumps(SESSION).encode())
        if created is None:
            return
        self.session = created.json()["ID"]
        self.ask("PUT", f"/v1/kv/{self.key}?acquire={self.session}")
        while not self.stop.wait(RENEW_SECONDS) and (answer := self.ask("PUT", f"/v1/session/renew/{self.session}")):
            assert answer.status == 200, f"the session of {self.key} is lost: {answer}"

    def holds(self) -> bool:
        """Whether the lock is still the one that it has taken first."""
        answer = self.ask("GET", f"/v1/kv/{self.key}")
        assert answer is not None
        [entry] = answer.json() if answer.status == 200 else [{}]
        assert (entry.get("Session"), entry.get("LockIndex")) == (self.session, 1), f"{self.key} is lost: {entry}"
        return True


class Programs:
    """One that watches and one that holds a lock, for each of these lists of agents."""

    def __init__(self, places: Sequence[Sequence[Asked]]) -> None:
        self.stop = threading.Event()
        watches = [Watch(agents, self.stop) for agents in places]
        self.keepers = [Keeper(agents, self.stop, f"kept/{number}") for number, agents in enumerate(places)]
        self.counter = Counter(places[0], self.stop, watches)
        self.all: list[Program] = [*watches, *self.keepers, self.counter]

    def __enter__(self) -> Programs:
        for program in self.all:
            program.thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stop.set()

    def wait_for_changes(self, count: int) -> None:
        """Returns when all have seen so many more numbers and the locks are held. Raises what a program met."""
        enough = self.counter.number + count

        def seen() -> bool:
            return self.counter.number >= enough or any(program.failure for program in self.all)

        wait_for(f"the number is {enough}", seen)
        for program in self.all:
            if program.failure is not None:
                raise program.failure
        for keeper in self.keepers:
            wait_for(f"{keeper.key} is held", keeper.holds)
