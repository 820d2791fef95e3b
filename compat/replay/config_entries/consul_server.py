"""A server of Consul that gets config entries, and how its answers are compared with ours."""

import json
import random
import re
import sys
from collections.abc import Callable, Iterator
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from tests.support.local_api import LocalApi

NAMES = re.compile(r'"[^"]*"|\[.*')
Entry = dict[str, Any]
Writes = list[list[Any]]
"""Entries, each with why it is refused; empty if it is not."""


def some(chance: random.Random, **fields: Any) -> Entry:
    """Each of them or not."""
    return {name: value for name, value in fields.items() if chance.random() < 0.4}


class ConfigEntryClient:
    """Asks a server of Consul."""

    def __init__(self, url: str, token: str = "") -> None:
        self._url = url
        self._headers = {"X-Consul-Token": token}

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """The status and the answer: from JSON, or the text of an error."""
        data = None if body is None else json.dumps(body).encode()
        try:
            with urlopen(Request(self._url + path, data, self._headers, method=method)) as response:
                return response.status, json.load(response)
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def trust_domain(self) -> str:
        return self.ask("GET", "/v1/connect/ca/roots")[1]["TrustDomain"]

    def write(self, *entries: Entry) -> Writes:
        found = []
        for entry in entries:
            status, answer = self.ask("PUT", "/v1/config", entry)
            found.append([entry, "" if status == 200 else answer])
        return found

    def clear(self, writes: Writes) -> None:
        """Deletes what was written. Some entries have to go before others."""
        left = [f"{entry['Kind']}/{entry['Name']}" for entry, refusal in reversed(writes) if not refusal]
        while left:
            stay = [entry for entry in left if self.ask("DELETE", f"/v1/config/{entry}")[0] != 200]
            assert len(stay) < len(left), stay
            left = stay


class OtherReasonError(AssertionError):
    """Both refuse an entry, for different reasons."""


async def site_with(writes: Writes) -> LocalApi:
    """Ours, with the same entries, which it accepts and refuses as Consul does."""
    site = LocalApi()
    for entry, refusal in writes:
        response = await site.respond("PUT", "/v1/config", json.dumps(entry).encode())
        ours = response.body.decode()
        assert (ours == "true") == (not refusal), (entry, refusal, ours)
        if refusal and NAMES.sub("", ours) != NAMES.sub("", refusal):
            raise OtherReasonError(entry, refusal, ours)
    return site


_VIRTUAL = ("AutoVirtualIPs", "ManualVirtualIPs")
"""Addresses for transparent proxies, which our servers do not assign."""


def differences(theirs: Any, ours: Any, place: str = "") -> Iterator[str]:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in sorted({*theirs, *ours} - {*_VIRTUAL}):
            yield from differences(theirs.get(name, "missing"), ours.get(name, "missing"), f"{place}.{name}")
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for at, (their, our) in enumerate(zip(theirs, ours, strict=True)):
            yield from differences(their, our, f"{place}[{at}]")
    elif theirs != ours:
        yield f"{place}: {theirs!r} in Consul, here {ours!r}"


def record(told: Callable[[ConfigEntryClient, int], Entry]) -> None:
    """Prints what the server of the command line says to so many configurations."""
    url, count = sys.argv[1:]
    for number in range(int(count)):
        print(json.dumps(told(ConfigEntryClient(url), number), separators=(",", ":")))
