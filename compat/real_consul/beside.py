"""Holds the same conversation with a real Consul and with pyconsul, and tells what differs.

    python -m compat.real_consul.beside http://127.0.0.2:8500 http://127.0.0.3:8500 keys 1 2 3

Both are single servers with the same name and the management token of variations.py, and used by nobody else: in the
end they are as they were before.
"""

import http.client
import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from compat.real_consul.later_fields import ADDED_TO_RESPONSES, without_fields
from compat.real_consul.variations import conversation
from compat.replay.conform_match import Mismatch, short
from compat.replay.conform_run import Response, Run, connection_to
from compat.replay.replaying import remove_services
from tests.kit.processes import MANAGEMENT

REFUSED = (400, 403, 500)
"""All say that a request is wrong. Which of them, and in which words, is compared by the recordings."""


class Talk(Run):
    """One side of a conversation."""

    def __init__(self, scenario: dict[str, Any], node: str, recording: bool = False) -> None:
        super().__init__(scenario, [node], recording)
        name = "t" + "".join(filter(str.isalnum, scenario["name"]))
        own = json.loads(call(node, "GET", "/v1/agent/self"))["Config"]["NodeName"]
        self.matcher.vars |= {"ns": name, "NS": name.upper(), "address": urlsplit(node).hostname, "node": own}

    def capture(self, step: dict[str, Any], got: Response) -> None:
        """What a refused request would have made is called "none"."""
        try:
            super().capture(step, got)
        except Mismatch:
            self.matcher.vars |= dict.fromkeys(step["capture"], "none")

    def send(self, step: dict[str, Any]) -> Response:
        """Status 0 where the connection was closed without an answer: Consul's handler has failed.

        The fields that Consul 1.12 lacks are left out.
        """
        try:
            got = super().send(step)
        except http.client.RemoteDisconnected:
            return Response(0, {}, b"", 0)
        shared = without_fields(got.parsed, ADDED_TO_RESPONSES)
        return got if shared == got.parsed else replace(got, body=json.dumps(shared).encode())

    def check(self, step: dict[str, Any], got: Response) -> None:
        want = step["expect"]["status"]
        if want != got.status and not (want in REFUSED and got.status in REFUSED):
            raise Mismatch(f"status: want {want}, got {got.status} ({short(got.text)})")
        if want < 400:
            super().check(step, got)


def differences(scenario: dict[str, Any], consul: str, pyconsul: str) -> Iterator[tuple[dict[str, Any], str]]:
    """Steps with what differs there. Ends when only one of them has accepted a request: then they know other things."""
    with closing(Talk(scenario, consul, recording=True)) as talk:
        talk.play()
    with closing(Talk(scenario, pyconsul)) as talk:
        for step in scenario["steps"]:
            if step["expect"]["status"] == 0:
                return
            before = dict(talk.matcher.indexes)
            try:
                talk.take(step)
            except Mismatch as why:
                talk.matcher.indexes = before
                yield step, str(why)
                if str(why).startswith("status"):
                    return


def compare(theme: str, seeds: Sequence[int], consul: str, pyconsul: str) -> Iterator[str]:
    """What differs in these conversations, for the reader."""
    before = {node: call(node, "GET", "/v1/snapshot") for node in (consul, pyconsul)}
    for seed in seeds:
        try:
            for step, why in differences(conversation(theme, seed), consul, pyconsul):
                given = {name: step[name] for name in ("headers", "json", "body") if name in step}
                yield f"{theme} {seed}: {step['method']} {step['path']} {given}\n    {why}"
        finally:
            for node, snapshot in before.items():
                remove_services([node], MANAGEMENT)
                call(node, "PUT", "/v1/snapshot", snapshot)


def call(node: str, method: str, path: str, body: bytes | None = None) -> bytes:
    with closing(connection_to(node, 60)) as connection:
        connection.request(method, path, body, {"X-Consul-Token": MANAGEMENT})
        answer = connection.getresponse()
        text = answer.read()
        assert answer.status == 200, f"{method} {node}{path}: {answer.status} {text!r}"
        return text


if __name__ == "__main__":
    for difference in compare(sys.argv[3], list(map(int, sys.argv[4:])), sys.argv[1], sys.argv[2]):
        print(difference)
