"""Calls that real agents and servers of Consul 1.16.1 made, as captured on port 8300, and how to make them again.

A file of ``captured/`` has a call on each line: what makes something first, then reads, then what removes. ``made``:
the IDs that its answer had in the capture, by which later calls name things. ``answer``: that of new servers of Consul
to the calls in this order.

    python -m compat.replay.consul_calls.captured PATH/consul

writes the answers anew.
"""

import asyncio
import json
import re
import sys
import tempfile
from base64 import b64decode
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from compat.replay.consul_calls.conversation import NO_TIME, CallError, ConsulClient, plain
from pyconsul.rpc.wire.calls import unpack_all
from tests.kit.processes import MANAGEMENT, AddressBlock, AgentProcess, agent_at, synced_nodes, wait_for

FOLDER = Path(__file__).with_name("captured")
_TOKENS = " ".join(f'{kind} = "{MANAGEMENT}"' for kind in ("initial_management", "agent", "replication"))
_GUARDED = f'acl {{ enabled = true default_policy = "deny" enable_token_replication = true tokens {{ {_TOKENS} }} }}'
SETTINGS = {
    "one-datacenter": [""],
    "access-control": [_GUARDED],
    "two-datacenters": [_GUARDED, _GUARDED],
}
"""Of the server of dc1, and of dc2. The last one gets the calls."""
WAIT_NS = 1_000_000
SETTLED_S = 6.0
"""Consul stores coordinates every five seconds."""

Line = dict[str, Any]

_ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_OF_A_RUN = {
    "CreateTime", "ExpirationTime", "UpdatedAt", "NotBefore", "NotAfter", "ValidAfter", "ValidBefore", "Hash",
    "SerialNumber", "SigningKeyID", "LastIndex", "LastSuccess",
}  # fmt: skip
"""Of these only counts whether they are there."""
_INDEXES = ("Index", "CreateIndex", "ModifyIndex", "LastContact")
_OTHER_EACH_TIME = (
    (re.compile(r"(?s)-----BEGIN.*"), "PEM"),
    (re.compile(r"^(\w\w:){19}\w\w$"), "FINGERPRINT"),
    (_ID, "ID"),
)


def load(name: str) -> list[Line]:
    return [json.loads(line) for line in (FOLDER / f"{name}.jsonl").read_text(encoding="utf-8").splitlines()]


def is_read(line: Line) -> bool:
    return "MinQueryIndex" in line["ask"] and line["method"] != "Internal.EventFire"


@contextmanager
def servers(name: str, folder: Path, program: Sequence[str]) -> Iterator[list[AgentProcess]]:
    """New ones for the calls of this name."""
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        started = []
        for number, settings in enumerate(SETTINGS[name], 1):
            flags = [
                "-server", "-bootstrap-expect=1", f"-datacenter=dc{number}", f"-retry-join-wan={block.address(1)}",
                f'-hcl=disable_update_check = true primary_datacenter = "dc1" connect {{ enabled = true }} {settings}',
            ]  # fmt: skip
            agent = agent_at(
                f"server{number}", block.address(number), folder, *flags, program=program, token=MANAGEMENT
            )
            stack.callback(agent.close)
            agent.start()
            wait_for(f"{agent.name} is ready", partial(_is_ready, agent))
            started.append(agent)
        yield started


def _is_ready(agent: AgentProcess) -> bool:
    is_registered = agent.name in agent.healthy_nodes() & synced_nodes(agent)
    return is_registered and b"BEGIN" in agent.request("GET", "/v1/agent/connect/ca/leaf/web").body


class Player:
    """Makes captured calls at a server."""

    def __init__(self, client: ConsulClient, address: str) -> None:
        self._client = client
        self._block = address.rpartition(".")[0]
        self._ids: dict[str, str] = {}
        """What things of the capture are called now."""

    async def play(self, line: Line) -> Any:
        """The answer, without what is different each time."""
        text = _ID.sub(lambda found: self._ids.get(found[0], found[0]), json.dumps(line["ask"]))
        argument = json.loads(
            text, object_hook=lambda given: b64decode(given["base64"]) if "base64" in given else given
        )
        if argument.get("MinQueryIndex"):
            argument["MaxQueryTime"] = WAIT_NS
        try:
            answer = await self._client.call(line["method"], argument)
        except CallError as error:
            return self._lasting({"Error": str(error)})
        self._ids.update(zip(line.get("made", ()), made_in(answer), strict=False))
        if line["method"] == "KVS.Apply" and argument["Op"] in ("set", "delete", "delete-tree"):
            return None  # it means nothing: agents know that it worked
        if line["method"].startswith("ConfigEntry.") and isinstance(answer, str):
            answer = unpack_all(answer)
        return self._lasting(plain(answer))

    def _lasting(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {
                name: "there"
                if name in _OF_A_RUN and _is_there(item)
                else 0
                if name in _INDEXES
                else self._lasting(item)
                for name, item in value.items()
            }
        if isinstance(value, list):
            items = [self._lasting(item) for item in value]
            by_id = items and all(
                isinstance(item, dict) and "ID" in (item.get("ID"), item.get("AccessorID")) for item in items
            )
            return sorted(items, key=_content) if by_id else items
        if isinstance(value, str):
            for pattern, word in _OTHER_EACH_TIME:
                value = pattern.sub(word, value)
            return value.replace(self._block, "BLOCK")
        return value


def _is_there(value: Any) -> bool:
    return bool(value) and value != NO_TIME


def _content(record: dict[str, Any]) -> str:
    """For the order of records whose IDs are drawn by chance."""

    def filled(value: Any) -> Any:
        if isinstance(value, dict):
            return {name: found for name, item in value.items() if item != NO_TIME and (found := filled(item))}
        return list(map(filled, value)) if isinstance(value, list) else value

    return json.dumps(filled(record), sort_keys=True)


def made_in(answer: Any) -> list[str]:
    """The IDs of what a call has made."""
    found = [answer.get(name) for name in ("ID", "AccessorID", "SecretID")] if isinstance(answer, dict) else [answer]
    return [each for each in found if isinstance(each, str) and _ID.fullmatch(each)]


async def record(name: str, address: str) -> None:
    lines, settled = load(name), False
    client = await ConsulClient.connect(address, 8300)
    player = Player(client, address)
    for line in lines:
        if is_read(line) and not settled:
            settled = await asyncio.sleep(SETTLED_S, True)
        line["answer"] = await player.play(line)
    await client.close()
    text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)
    (FOLDER / f"{name}.jsonl").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    for each in SETTINGS:
        with tempfile.TemporaryDirectory() as scratch, servers(each, Path(scratch), sys.argv[1:2]) as running:
            asyncio.run(record(each, running[-1].address))
