"""Compares the plugin with Docker 20.10's overlay driver and ``--cluster-store``, on sequences of everyday actions.

Both sides get the same actions. After each, it observes which containers run, which networks the hosts list, which
names resolve, and who reaches whom. It prints every difference, and exits with 1 if the plugin is worse in any.
It needs root. A sequence takes about three minutes on each side.

The overlay's faults vary from run to run. So the plugin's faults are also printed where the overlay fails too ("both
wrong"), or lacks a container that it takes to observe them ("wrong alone").
"""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from unittest import mock

from compat import downloads
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.sequence_hosts import SequenceHost, sequence_hosts
from compat.platforms.docker_engine.sequence_model import ENGINE_STARTS, Step, draw
from tests.kit.processes import WaitedTooLong, wait_for
from tests.support import tutorial

SETTLE_SECONDS = 6.0
SETTLE_AFTER_START_SECONDS = 25.0
"""An engine with ``--cluster-store`` registers itself every 20 seconds."""
LOOK_UP = "nslookup -timeout=2 -retry=1"


@dataclass(frozen=True)
class Fact:
    """``right`` is what should be seen, or None if that is open. ``detail`` is shown, but not compared."""

    seen: str
    right: str | None
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.seen} ({self.detail})" if self.detail else self.seen


Facts = dict[str, Fact]
"""By "kind: objects", such as "name: c1 asks for c2"."""


@dataclass(frozen=True)
class Running:
    """A container as its engine reports it. ``addresses``: by network."""

    started: str
    addresses: dict[str, str]


def yes_or_no(value: object) -> str:
    return "yes" if value else "no"


class Observer:
    """Names and packets are judged by the containers that really run, so one that stays down is only one fault."""

    def __init__(self, hosts: dict[str, SequenceHost]) -> None:
        self._hosts = hosts
        self._running: dict[str, Running] = {}
        self._last_run: dict[str, Running] = {}
        self._faults: set[str] = set()

    def observe(self, step: Step) -> Facts:
        """Waits for a limited time until all is right. Only a start gives earlier faults more time."""
        if step.kind == "stop agent":
            other = next(one for name, one in self._hosts.items() if name != step.host)
            wait_for("the others miss the agent", lambda: step.host in other.failed_nodes())
        known = set() if step.kind == "start agent" else self._faults
        facts: Facts = {}

        def has_settled() -> bool:
            nonlocal facts
            facts = self._look(step)
            self._faults = {key for key, fact in facts.items() if fact.seen != fact.right}
            return self._faults <= known

        is_start = step.kind in (*ENGINE_STARTS, "start agent")
        with contextlib.suppress(WaitedTooLong):
            wait_for("all is right", has_settled, SETTLE_AFTER_START_SECONDS if is_start else SETTLE_SECONDS)
        assert facts, "nothing could be observed"
        return facts | dict(self._kept_addresses())

    def _look(self, step: Step) -> Facts:
        self._running = {}
        with ThreadPoolExecutor(len(step.containers) + len(self._hosts)) as pool:
            found = list(pool.map(partial(self._ask_engine, step), self._hosts))
            found += pool.map(partial(self._ask_container, step), sorted(self._running))
        return {key: fact for facts in found for key, fact in facts.items()}

    def _ask_engine(self, step: Step, host: str) -> Facts:
        engine = self._hosts[host].engine
        listed = engine.try_docker("network", "ls", "--format={{.Name}}").stdout.split()
        facts = {}
        for network, exists in step.networks.items():
            seen = "twice" if listed.count(network) > 1 else yes_or_no(network in listed)
            facts[f"listed: {network} on {host}"] = Fact(seen, None if exists is None else yes_or_no(exists))
        own = [one for one in step.containers.values() if one.host == host]
        said = engine.try_docker("container", "inspect", *(one.name for one in own)).stdout
        reports = {report["Name"].lstrip("/"): report for report in json.loads(said or "[]")}
        for one in own:
            report = reports.get(one.name)
            seen, error = "no", report["State"]["Error"] if report else ""
            if report and report["State"]["Status"] == "running":
                addresses = {name: each["IPAddress"] for name, each in report["NetworkSettings"]["Networks"].items()}
                self._running[one.name] = Running(report["State"]["StartedAt"], addresses)
                seen = f"in {' and '.join(sorted(addresses))}"
            right = f"in {' and '.join(sorted(one.networks))}" if one.runs else "no"
            facts[f"runs: {one.name}"] = Fact(seen, right, error)
        return facts

    def _ask_container(self, step: Step, asker: str) -> Facts:
        """All its probes run at once, in one ``docker exec``. Each prints one line."""
        probes = list(self._probes(step, asker))
        lines = [f"echo {number} $({command} 2>&1) &" for number, (_, command, _) in enumerate(probes)]
        engine = self._hosts[step.containers[asker].host].engine
        said = engine.try_docker("exec", asker, "sh", "-fc", "\n".join([*lines, "wait"])).stdout
        outputs = dict(line.partition(" ")[::2] for line in said.splitlines())
        return {key: judge(outputs.get(str(number), "")) for number, (key, _, judge) in enumerate(probes)}

    def _probes(self, step: Step, asker: str) -> Iterator[tuple[str, str, Callable[[str], Fact]]]:
        """The key of each fact, the command, and what judges its output."""
        own = self._running[asker].addresses
        for other in step.containers.values():
            if other.name == asker:
                continue
            addresses = self._running[other.name].addresses if other.name in self._running else {}
            shared = {network: address for network, address in addresses.items() if network in own}
            names = {("name", other.name): set(shared.values())}
            if other.alias:
                names["alias", other.alias] = {shared[network] for network in other.networks[:1] if network in shared}
            for (kind, name), right in names.items():
                key = f"{kind}: {asker} asks for {name}" + ("" if name == other.name else f" of {other.name}")
                yield key, f"{LOOK_UP} -type=a {name}", partial(judge_lookup, right)
            for network, address in addresses.items():
                target = f"{other.name} in {network}"
                name = f"{other.name}.{network}" if network in shared else "none"
                yield f"reverse: {asker} asks for {target}", f"{LOOK_UP} {address}", partial(judge_reverse, name)
                ping = f"ping -c 1 -W 1 {address}"
                yield f"reaches: {asker} pings {target}", ping, partial(judge_ping, network in shared)

    def _kept_addresses(self) -> Iterator[tuple[str, Fact]]:
        """Of the containers that have started again since the last observation."""
        for name, now in self._running.items():
            before = self._last_run.get(name, now)
            if before.started != now.started:
                for network in sorted(before.addresses.keys() & now.addresses.keys()):
                    old, new = before.addresses[network], now.addresses[network]
                    yield f"keeps address: {name} in {network}", Fact(yes_or_no(old == new), "yes", f"{old} to {new}")
        self._last_run |= self._running


def judge_lookup(right: set[str], output: str) -> Fact:
    found = set(re.findall(r"Name: \S+ Address: ([\d.]+)", output))
    seen = ("its address" if found <= right else "a wrong address") if found else without_record(output)
    return Fact(seen, "its address" if right else "none", " ".join(sorted(found)))


def judge_reverse(right: str, output: str) -> Fact:
    return Fact(" ".join(re.findall(r"name = (\S+?)\.?(?: |$)", output)) or without_record(output), right)


def without_record(output: str) -> str:
    return "none" if re.search("NXDOMAIN|No answer", output) else "an error"


def judge_ping(right: bool, output: str) -> Fact:
    return Fact(yes_or_no("1 packets received" in output), yes_or_no(right))


def play(steps: list[Step], hosts: dict[str, SequenceHost]) -> Iterator[Facts]:
    """The facts after each step. Ends early if a host's programs do not stop or start."""
    observer = Observer(hosts)
    for number, step in enumerate(steps, 1):
        began, result = time.monotonic(), Fact("succeeds", "succeeds")
        try:
            hosts[step.host].act(step)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            result = Fact("fails", "succeeds", " ".join(str(error).split()))
        facts = {f"command: {step.kind} {step.name}".strip(): result}
        is_broken = result.seen == "fails" and not step.name and step.kind != "prune"
        if not is_broken:
            facts |= observer.observe(step)
        faults = sum(fact.right not in (None, fact.seen) for fact in facts.values())
        progress = f"{time.strftime('%X')} {number:2} {step}: {time.monotonic() - began:.1f} s, {faults} faults"
        print(progress, file=sys.stderr)
        yield facts
        if is_broken:
            return


def recording(steps: list[Step], path: Path, age: str, has_plugin: bool, reuse: bool) -> list[Facts]:
    """Plays the steps and writes the facts to ``path``. The logs are in a folder of the same name."""
    actions = [str(step) for step in steps]
    if not (reuse and path.exists() and json.loads(path.read_text())["actions"] == actions):
        folder, began = path.with_suffix(""), time.monotonic()
        path.unlink(missing_ok=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        print(f"--- {folder}", file=sys.stderr)
        try:
            with contextlib.redirect_stdout(io.StringIO()), sequence_hosts(folder, age, has_plugin) as hosts:
                facts = [{key: asdict(fact) for key, fact in each.items()} for each in play(steps, hosts)]
                seconds = round(time.monotonic() - began)
                path.write_text(json.dumps({"actions": actions, "seconds": seconds, "facts": facts}, indent=1))
        finally:
            for disk in folder.glob("*-disk"):
                shutil.rmtree(disk, ignore_errors=True)
    return [{key: Fact(**fact) for key, fact in each.items()} for each in json.loads(path.read_text())["facts"]]


def verdict(ours: Fact, theirs: Fact | None) -> str:
    """Empty if there is nothing to report. Each side has its own ``right``, since other containers may run there.

    The plugin's faults are reported even if the overlay has them too, or lacks the containers to show them.
    """
    if ours.right is None:
        return "open" if theirs and ours.seen != theirs.seen else ""
    if theirs is None:
        return "" if ours.seen == ours.right else "wrong alone"
    if ours.seen == ours.right:
        return "" if theirs.seen == theirs.right else "better"
    return "WORSE" if theirs.seen == theirs.right else "both wrong"


def compare(seed: int, steps: list[Step], plugin: list[Facts], overlay: list[Facts]) -> Counter[tuple[str, str, bool]]:
    """Prints the differences. Counts them by verdict, by kind, and by whether they follow from an earlier one.

    One follows if it was there after the last step too, or is about a container that ran differently then.
    """
    counts: Counter[tuple[str, str, bool]] = Counter()
    since: dict[tuple[str, str], int] = {}
    for number, (step, ours) in enumerate(zip(steps, plugin, strict=False), 1):
        theirs = overlay[number - 1] if number <= len(overlay) else {}
        earlier, since = since, {}
        for key in sorted(ours):
            if not (judged := verdict(ours[key], theirs.get(key))):
                continue
            causes = [(judged, f"runs: {name}") for name in re.findall(r"\bc\d+", key)]
            if not key.startswith(("command", "keeps")):  # those are events, not states
                causes.append((judged, key))
            first = since[judged, key] = min((earlier[cause] for cause in causes if cause in earlier), default=number)
            counts[judged, key.partition(":")[0], first < number] += 1
            follows = f" [follows from step {first}]" if first < number else ""
            print(f"seed {seed} step {number} ({step}) {judged}{follows}: {key}")
            other = theirs.get(key, "not observed")
            print(f"    plugin: {ours[key]}; overlay: {other}; right: {ours[key].right or 'either'}")
    for side, played in (("plugin", plugin), ("overlay", overlay)):
        if len(played) < len(steps):
            print(f"seed {seed}: the {side}'s side ended at step {len(played)}: {next(iter(played[-1].values()))}")
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seeds", nargs="*", type=int, default=[1, 2, 3, 4, 5], metavar="SEED")
    parser.add_argument("--pyconsul", type=Path, help="the program to test (default: the one beside this Python)")
    parser.add_argument("--engine", choices=downloads.ENGINES, default="old", help="on the plugin's side")
    parser.add_argument("--folder", type=Path, help="for recordings and logs; the overlay's recordings are reused")
    parser.add_argument("--label", default="plugin", help="the name of the plugin's recordings in the folder")
    parser.add_argument("--reuse", action="store_true", help="reuse the plugin's recordings too")
    given = parser.parse_args()
    if reason := package.reason_against():
        parser.error(reason)
    folder = (given.folder or Path(tempfile.mkdtemp(prefix="sequences-"))).absolute()
    program = (str(given.pyconsul.absolute()),) if given.pyconsul else tutorial.console_script()
    counts: Counter[tuple[str, str, bool]] = Counter()
    with mock.patch.object(tutorial, "console_script", lambda: program):
        for seed in given.seeds:
            steps = draw(seed)
            overlay = recording(steps, folder / f"overlay-{seed}.json", "old", has_plugin=False, reuse=True)
            path = folder / f"{given.label}-{seed}.json"
            plugin = recording(steps, path, given.engine, has_plugin=True, reuse=given.reuse)
            counts += compare(seed, steps, plugin, overlay)
    print(f"\n{'verdict':14}{'kind':15}{'new':>5}{'following':>11}")
    for judged, kind in sorted({key[:2] for key in counts}):
        print(f"{judged:14}{kind:15}{counts[judged, kind, False]:5}{counts[judged, kind, True]:11}")
    print(f"Recordings and logs: {folder}")
    return int(any(judged == "WORSE" for judged, _, _ in counts))


if __name__ == "__main__":
    sys.exit(main())
