"""What the key history costs: CPU time of a write with and without it, in turns, and a day's churn on disk."""

from __future__ import annotations

import argparse
import asyncio
import logging
import random
import tempfile
import time
from functools import partial
from itertools import count
from pathlib import Path

import msgspec

from compat.bench.results import Results, Table
from pyconsul.config.sections import KeyHistory
from pyconsul.config.setting import default
from pyconsul.model.catalog import Node
from pyconsul.model.history import Author
from pyconsul.model.session import Session
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.history.reader import HistoryReader
from pyconsul.state.store import Store
from pyconsul.system.clock import SystemClock, random_uuid, system_random

BY = msgspec.msgpack.encode(Author("", "", "127.0.0.1", "kv"))
WRITES, TOGETHER, ROUNDS = 5000, 64, 12
DAY_S, STEP_S = 86_400, 10
HOSTS, DATABASES, EDITED = 40, 3, 300


# Writes of a server, from the API to the answer


async def server(folder: Path, with_history: bool) -> ConsensusServer:
    config = ServerConfig(
        node_name="n", node_id=random_uuid(), datacenter="dc1", data_dir=folder, bind_address="127.0.0.1",
        advertise_address="127.0.0.1", rpc_port=0, rpc_hold_seconds=7.0, session_ttl_min_seconds=10.0, bootstrap=True,
        key_history=default(KeyHistory, enabled=with_history),
    )  # fmt: skip
    made = ConsensusServer(config, SystemClock(), system_random(), logging.getLogger("cost"), print)
    await made.open()
    await made.start()
    while not made.raft.leads_and_caught_up or made.raft.machine.store.history.on != with_history:
        await asyncio.sleep(0.05)
    return made


async def cost(of: ConsensusServer, numbers: count[int], keys: int) -> float:
    """Microseconds of processor time for each write, all threads together."""

    async def write() -> None:
        for _ in range(WRITES // TOGETHER):
            number = next(numbers)
            await of.consensus.write(c.KVSet(b"bench/%d" % (number % keys), b"x" * 90 + b"%d" % number), BY)

    began = time.process_time()
    await asyncio.gather(*(write() for _ in range(TOGETHER)))
    return (time.process_time() - began) / WRITES * 1e6


async def writes(table: Table) -> None:
    for what, keys in (("500 keys in turn", 500), ("new keys", 1 << 60)):
        with tempfile.TemporaryDirectory() as folder:
            servers = {name: await server(Path(folder) / name, name == "with") for name in ("with", "without")}
            numbers = count()
            for turn in range(ROUNDS + 2):
                for name in sorted(servers, reverse=bool(turn % 2)):
                    taken = await cost(servers[name], numbers, keys)
                    if turn > 1:  # at first, all changes are kept
                        table.add(what, name, taken, "µs")
            for each in servers.values():
                await each.stop()
        least = {name: min(table.rows[what][name].values) for name in servers}
        table.add(what, "difference of the least", least["with"] - least["without"], "µs")


# A day


def day(table: Table) -> None:
    """Docker's heartbeats, Patroni, locks with names of their own, and people who edit their configuration."""
    draw, machine = random.Random(1), StateMachine(Store())
    machine.store.use_format(3)
    numbers, second, edits = count(1), 0, 0

    def do(command: c.AnyCommand, who: str = "") -> None:
        by = msgspec.msgpack.encode(Author("6a12f3aa-0000-0000-0000-000000000000", who, "10.0.0.1", "kv"))
        machine.apply_bytes(next(numbers), with_header(c.encode(command), by, 1_700_000_000_000 + second * 1000))

    do(c.HistoryKeep(True, 0, 1_700_000_000_000))
    do(c.Register(Node("", "n", "10.0.0.1", "dc1")))
    sessions = [random_uuid() for _ in range(HOSTS + 2)]
    for each in sessions:
        do(c.SessionCreate(Session(each, "", "n", 0, "delete", "", [], None, [])))
    for second in range(0, DAY_S, STEP_S):
        for host in range(HOSTS):
            value = b"10.0.0.%d:2375 %d" % (host, second)
            do(c.KVLock(b"docker/nodes/10.0.0.%d:2375" % host, value, 0, sessions[host]))
        for number in range(DATABASES * 4):
            do(c.KVSet(b"service/pg/members/%d" % number, b'{"state":"running","xlog":%d}' % (second * 7919)))
        for session in sessions[HOSTS:]:
            name = b"locks/job/%d" % draw.getrandbits(64)
            do(c.KVLock(name, b"", 0, session))
            do(c.KVDelete(name))
        if draw.random() < 0.25:
            text = bytes(draw.choices(b"abcdefghijklmnopqrstuvwxyz =:\n", k=draw.randrange(50, 3000)))
            do(c.KVSet(b"config/%d" % draw.randrange(EDITED), text), "anna")
            edits += 1
    history = machine.store.history
    known = partial(HistoryReader, machine.store, recurse=True)
    found, _ = known(b"config/").changes(100_000)
    others = len(known(b"").changes(100_000)[0]) - len(found)
    counts = {
        "writes": next(numbers), "edits": edits, "edits that are known": len(found), "other changes": others,
        "bytes in pages": history.size, "changes in memory": len(history.open),
    }  # fmt: skip
    for row, value in counts.items():
        table.add(row, "count", value)


def run(arguments: argparse.Namespace, results: Results) -> None:
    day(results.table("a day"))
    asyncio.run(writes(results.table("CPU time of a write")))
