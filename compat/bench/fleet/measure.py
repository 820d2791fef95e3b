"""Plays phases against one program's servers, and describes their cost as a column of a table."""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext

from msgspec.structs import replace

from compat.bench.fleet.plan import LEADER_KILLED, Plan, Tally
from compat.bench.fleet.player import playing
from compat.bench.fleet.servers import COUNT, Servers

AddRow = Callable[[str, float, str], None]
"""Takes the title of a row, its value and the unit."""

LONG_STEPS = "steps over 50 ms"
OBSERVERS = 30


def measure(servers: Servers, plan: Plan, phases: Sequence[str], add: AddRow) -> str:
    """Stops after a phase that does not finish, and returns it. The totals leave out the loss of the leader."""
    with servers.running(COUNT):
        plan = servers.admit(plan)
        term, steps, unfinished = servers.term(), servers.long_steps(), ""
        with playing(plan) as play:
            for phase in (each for each in phases if each != LEADER_KILLED):
                if not _measure_phase(servers, plan, phase, play, add):
                    unfinished = phase
                    break
                servers.closed_connections(plan)
            peak = max(server.rss_bytes(peak=True) for server in servers.servers)
            add("peak memory of the largest server", peak / 1e6, "MB")
            add("elections that nobody caused", servers.term() - term, "")
            add("connections closed by the servers", servers.closed_connections(plan), "")
            add(LONG_STEPS, servers.long_steps() - steps, "")
            if unfinished or LEADER_KILLED not in phases:
                return unfinished
            servers.kill_leader()
            return "" if _measure_phase(servers, plan, LEADER_KILLED, play, add) else LEADER_KILLED


@contextmanager
def _observed(plan: Plan, phase: str, add: AddRow) -> Iterator[None]:
    """A few more agents follow the service that all follow. They are the last that the servers write to, and have a
    process of their own, so their latency lacks the time that the played agents wait for each other.
    """
    with playing(replace(plan, agents=OBSERVERS, watches=1, seconds=2.0)) as play:
        play("follow")
        yield
        if (tally := play("idle")).delivered:
            add(f"{phase}: p99 at the observers", tally.p99_ms, "ms")


def _measure_phase(servers: Servers, plan: Plan, phase: str, play: Callable[[str], Tally], add: AddRow) -> bool:
    """Returns whether it has finished."""
    with _observed(plan, phase, add) if phase == "changes" and plan.agents > 10 * OBSERVERS else nullcontext():
        began, before = time.monotonic(), servers.processor_seconds()
        tally = play(phase)
        seconds, used = time.monotonic() - began, servers.processor_seconds() - before
    add(f"{phase}: CPU", used, "s")
    add(f"{phase}: CPU of the played agents", tally.cpu_seconds, "s")
    add(f"{phase}: {'duration' if tally.finished else 'given up after'}", seconds, "s")
    if phase == "changes":
        add("changes: CPU for each", used / plan.changes * 1000, "ms")
    if tally.delivered:
        add(f"{phase}: p50 until a watcher knows", tally.p50_ms, "ms")
        add(f"{phase}: p99 until a watcher knows", tally.p99_ms, "ms")
    if tally.errors:
        add(f"{phase}: errors", tally.errors, "")
        print(f"  the last one: {tally.last_error}", file=sys.stderr)
    return tally.finished
