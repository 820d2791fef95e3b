"""What hashing the state costs one server."""

from __future__ import annotations

import argparse
import gc
from itertools import pairwise
from time import thread_time

from compat.bench.results import Results
from pyconsul.config.sections import RaftVerification
from pyconsul.config.setting import default
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, KVSet, Register
from pyconsul.state.fsm.digests import StateDigests
from pyconsul.state.store import Store


def key(number: int) -> Command[bool]:
    return KVSet(b"app/config/%08d" % (number * 7919 % 1_000_003), b"%0100d" % number)


def instance(number: int) -> Command[bool]:
    node, name = f"node{number % 5000}", f"service{number}"
    service = Service(node, name, f"service{number % 1000}", ["tag"], "", {}, 80)
    return Register(Node("", node, "10.0.0.1", "dc1"), service, [Check(node, name, name, "passing", service_id=name)])


def run(arguments: argparse.Namespace, results: Results) -> None:
    gc.disable()
    table = results.table("state")
    for count, what, command in ((10_000, "keys", key), (1_000_000, "keys", key), (100_000, "instances", instance)):
        machine = StateMachine(Store())
        for number in range(count):
            machine.apply(number + 1, command(number))
        times = [thread_time()]
        digests = StateDigests(machine.store)
        times += [thread_time(), *(thread_time() for _ in digests.steps())]
        total, longest = times[-1] - times[0], max(after - before for before, after in pairwise(times))
        share = total / default(RaftVerification).interval_seconds
        row = f"{count:,} {what}"
        table.add(row, "CPU time", total * 1000, "ms")
        table.add(row, "longest step", longest * 1000, "ms")
        table.add(row, "share of a core", share * 100, "%")
