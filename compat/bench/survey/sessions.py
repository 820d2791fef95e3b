"""The survey's rows for sessions and locks."""

import json
import time
from typing import Any

from compat.bench.survey.subject import Done, Row, Subject, after
from compat.bench.waiting import wait_until

LOCKS = 96
ENDING_AT_ONCE = 500
SHORT_TTL_SECONDS = 3
"""Such a session expires after twice this time."""
LEAD_SECONDS = 0.5
NODE = "bench0"


class Sessions(Subject):
    """2,000 sessions."""

    name = "sessions"
    _holders: list[str]
    _last_to_expire: str

    def settings(self) -> dict[str, Any]:
        return {"session_ttl_min": "1s"}

    def fill(self) -> None:
        wait_until(lambda: b"serfHealth" in self.get(f"/v1/health/node/{NODE}"), "the registration of the server")
        self._holders = self.create(self.scaled(2000), TTL="1h")[:LOCKS]

    def rows(self) -> list[Row]:
        return [
            self.reading("a change, list", "/v1/session/list", self.create_and_destroy),
            self.reading("a change, list of a node", f"/v1/session/node/{NODE}", self.create_and_destroy),
            Row("acquire and release", self.acquire_and_release, 2),
            Row("a node with 500 locks goes", self.remove_node, 1, setting=after(self.add_node), warms_up=False),
            Row("create", lambda: Done(len(self.create(160, TTL="1h"))), 2),
            Row(
                "expire", self.wait_for_expiry, 1, 1, after(self.create_short_lived), warms_up=False, is_continuous=True
            ),
        ]

    def create(self, count: int, **fields: object) -> list[str]:
        request = "/v1/session/create", {"Name": "worker", "LockDelay": "0s", **fields}
        return [json.loads(response)["ID"] for response in self.put_all([request] * count)]

    def create_and_destroy(self) -> None:
        created = self.put("/v1/session/create", {"Name": "worker", "LockDelay": "0s", "TTL": "1h"})
        self.put(f"/v1/session/destroy/{json.loads(created)['ID']}")

    def acquire_and_release(self) -> Done:
        for verb in ("acquire", "release"):
            responses = self.put_all((f"/v1/kv/lock/{holder}?{verb}={holder}", 1) for holder in self._holders)
            if not all(map(json.loads, responses)):
                raise RuntimeError(f"{self.peer.name} has refused to {verb} a lock")
        return Done(len(self._holders))

    def add_node(self) -> None:
        self.put("/v1/catalog/register", {"Node": "doomed", "Address": "10.0.0.1"})
        holders = self.create(self.scaled(ENDING_AT_ONCE), Node="doomed", NodeChecks=[], Checks=[])
        self.transact({"KV": {"Verb": "lock", "Key": f"held/{n}", "Session": each}} for n, each in enumerate(holders))

    def remove_node(self) -> None:
        self.put("/v1/catalog/deregister", {"Node": "doomed"})

    def create_short_lived(self) -> None:
        """Returns shortly before the first of them expires, since the cost would vanish in a long idle time."""
        due = time.monotonic() + 2 * SHORT_TTL_SECONDS - LEAD_SECONDS
        *_, last = self.create(self.scaled(ENDING_AT_ONCE), TTL=f"{SHORT_TTL_SECONDS}s")
        self._last_to_expire = f"/v1/session/info/{last}"
        time.sleep(max(0.0, due - time.monotonic()))

    def wait_for_expiry(self) -> Done:
        if not self.connection.read_json(self._last_to_expire):
            raise RuntimeError("the sessions have expired before the measurement")
        self.connection.send_blocking(self._last_to_expire)
        self.connection.receive()
        return Done(self.scaled(ENDING_AT_ONCE))
