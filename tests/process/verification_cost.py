"""Prints what hashing the state costs one server, for docs/performance.md: python -m tests.process.verification_cost"""

from __future__ import annotations

import gc
from itertools import pairwise
from time import thread_time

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


def main() -> None:
    gc.disable()
    for count, what, command in ((10_000, "keys", key), (1_000_000, "keys", key), (100_000, "instances", instance)):
        machine = StateMachine(Store())
        for number in range(count):
            machine.apply(number + 1, command(number))
        times = [thread_time()]
        digests = StateDigests(machine.store)
        times += [thread_time(), *(thread_time() for _ in digests.steps())]
        total, longest = times[-1] - times[0], max(after - before for before, after in pairwise(times))
        share = total / default(RaftVerification).interval_seconds
        print(f"| {count:,} {what} | {total * 1000:,.0f} ms | {longest * 1000:.1f} ms | {share * 100:.3f} % |")


if __name__ == "__main__":
    main()
