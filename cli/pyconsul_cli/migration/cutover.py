"""Moves a cluster's state and client agents to new servers, so that no write is lost and no lock is held twice.

Consul has no read-only mode. But a server that leaves its cluster drains for some seconds, and rejects writes
meanwhile. So the cutover makes the old servers leave:

1. The followers leave one at a time. The leader has all data, and continues alone.
2. The leader leaves, and the agents stop using it. Once it rejects writes, its snapshot is restored on the new servers.

Then the new servers join the agents, which fail over to them. Until then, a rollback is possible: restart the old
servers, the leader first.
"""

import json
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import BinaryIO

from pyconsul.client.http import error_texts
from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.settings import Settings
from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.system.retry import RetryPolicy
from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.commands.snapshot import DROP_FLAG, download, upload
from pyconsul_cli.migration.agent_probe import AgentFiles, RpcProbe
from pyconsul_cli.migration.arrival import await_calls, join_members, mark_nodes
from pyconsul_cli.migration.cluster import (
    LEFT,
    OTHER_HOST_TIMEOUT_SECONDS,
    ClusterView,
    at_host,
    inspect_cluster,
    voters,
)
from pyconsul_cli.migration.preflight import check_clusters, compare_clusters
from pyconsul_cli.migration.servers import compare_servers
from pyconsul_cli.migration.verdict import Verdict, names
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.signals import outlasting_the_terminal
from pyconsul_cli.temporary_file import temporary_file
from pyconsul_cli.terminal import one_line

POLL_SECONDS = 0.05
TRIES = 3
RETRY = RetryPolicy(1.0)
LATE_SECONDS = 0.1
"""The time that in-flight writes get to reach the old leader's log after it has begun to reject writes."""
QUIET_SECONDS = 0.3
EARLY_SECONDS = 2.5
"""The longest copy time for which the state is copied speculatively, before the old leader rejects writes."""
DRAIN_SHARE = 0.45
"""The fraction of the old leader's drain time that one download of its state may take.

It is less than half, because a write in flight may force a second download.
"""
GRACE_SECONDS = 45.0
"""The time limit for the final copy of the state.

A new leader keeps the nodes of absent agents for a minute, and the agents need the rest of that minute to join.
"""
LEAVING_SECONDS, OURS_LEAVES_SECONDS = 4.0, 1.0
"""How long a leaving leader still accepts writes after the agents have stopped using it, in Consul and in pyconsul."""
TRANSFER_SINCE = (1, 15)
"""The first version of Consul whose API can transfer leadership."""
REAPING_SECONDS = 90.0
"""The longest time to wait for a Consul leader to remove the nodes of unknown agents from its catalog."""
STALE = (("stale", ""),)


def cut_over(context: Context, source: Settings, target: Settings) -> int:
    """Runs ``migrate -agents``: checks both clusters, asks for confirmation, and moves the state and the agents.

    With -check, it stops after the checks. Returns the exit code. Raises CommandError if the move is refused or given
    up, and ClientError if a request fails.
    """
    flags = context.flags
    source = _leader_of(source)
    with Client(source) as old, Client(target) as new:
        old_cluster, new_cluster = inspect_cluster(old), inspect_cluster(new)
        check_clusters(old, new, old_cluster, new_cluster)
        for word, each in (("Source", old_cluster), ("Target", new_cluster)):
            context.out(f"{word}: {each.url}, {len(each.servers):,} servers, {len(each.agents):,} client agents")
        files = AgentFiles(*(flags.string(f"agent-{name}") for name in ("ca-file", "cert", "key")))
        probe = RpcProbe(old_cluster, new_cluster, files, [source.ca_file, target.ca_file])
        verdict = compare_clusters(old, new, old_cluster, new_cluster, context.flags.boolean(DROP_FLAG.name))
        verdict.add(probe.run(target.token))
        verdict.report(context)
        if flags.boolean("check"):
            return verdict.end_check(context)
        if not flags.boolean("overwrite") and not context.confirm(
            f"\nReplace the whole state of {new_cluster.url}, and move the agents to it?"
        ):
            raise CommandError("Nothing was changed.")
        with outlasting_the_terminal():
            return _Cutover(context, old, new, old_cluster, new_cluster).run(probe, verdict)


def _leader_of(source: Settings) -> Settings:
    """Returns the settings for the source leader's HTTP API, or ``source`` if it is not reachable on the same port."""
    with Client(source) as client:
        cluster = inspect_cluster(client)
        leader = client.get("/v1/status/leader").json()
    for name, server in cluster.servers.items():
        if server.rpc_address == leader and name != cluster.name:
            with suppress(ClientError):  # If this fails, the preflight checks ask the user for the leader's address.
                return _api_of(source, name, server.host)
    return source


def _api_of(settings: Settings, name: str, host: str) -> Settings:
    """Returns the connection settings for the server ``name`` at ``host``.

    Raises ClientError if there is no response, or if a different agent answers there.
    """
    with Client(at_host(settings, host)) as client:
        client.timeout_s = OTHER_HOST_TIMEOUT_SECONDS
        if (found := client.get("/v1/agent/self").json_object()["Config"]["NodeName"]) != name:
            raise ClientError(f"{found} answers at {client.settings.authority}")
        return client.settings


class _Cutover:
    """One run of a cutover, which makes the old servers leave, copies their state, and moves the client agents."""

    def __init__(self, context: Context, old: Client, new: Client, cluster: ClusterView, target: ClusterView) -> None:
        self._context = context
        self._old = old
        self._new = new
        self._cluster = cluster
        self._target = target
        self._program, self._new_program = ("pyconsul", "consul") if cluster.itself.is_ours else ("consul", "pyconsul")
        """The program names of the old and the new servers, for the instructions that are printed to the user."""
        self._can_transfer = target.itself.release >= TRANSFER_SINCE
        self._left: list[str] = []
        """The servers that were told to leave, in the order in which they can be restarted."""
        self._warnings: set[str] = set()
        self._grace_from = 0.0
        """The start of the period in which the target's leader does not reap the nodes of absent agents."""

    def run(self, probe: RpcProbe, reported: Verdict) -> int:
        """Performs the cutover and returns the exit code. If it fails midway, prints how to recover.

        ``reported`` holds the warnings that the user has seen already, which are not printed again.
        """
        self._warnings.update(reported.notes, reported.losses)
        name = self._cluster.name
        others = sorted(self._cluster.servers.keys() - {name})
        try:
            self._dry_run()
            self._try_copy(probe)
            for other in others:
                self._remove_follower(other)
            if not self._can_transfer:
                self._await_reaping()
            self._update_agents()
            self._context.out(f"{one_line(name)} leaves. Nobody can write until the agents have moved.")
            self._left.insert(0, name)
            leaving = _Leaving(lambda: self._old.settings)
            begun = self._copy(leaving)
        except ClientError, CommandError, KeyboardInterrupt:
            if self._left:
                self._context.err(f"Nothing has moved. To go on as before, {self._restart_steps()}")
            raise
        try:
            missing = self._move_agents(begun, leaving)
        except ClientError, KeyboardInterrupt:
            self._explain_ways_out(sorted(self._cluster.agents))
            raise
        if missing:
            self._context.out(f"These have not come: {names(missing)}")
            self._explain_ways_out(missing)
            return 1
        self._context.out(
            f"{names([name, *others])} have ended. Never start them again with their data. On each: systemctl disable "
            f"{self._program}"
        )
        return 0

    def _update_agents(self) -> None:
        """Refreshes the list of client agents to move, since some may have joined or left after the preflight checks.

        Agents that have failed in the meantime stay in the list.
        """
        now = inspect_cluster(self._old)
        failed = {name: agent for name, agent in self._cluster.agents.items() if name in now.failed}
        self._cluster.agents = failed | now.agents

    def _move_agents(self, begun: float, leaving: _Leaving) -> list[str]:
        """Joins the client agents to the new servers, and returns the agents that were not seen to reach them.

        ``begun`` is the time at which the agents began to stop using the old leader.
        """
        agents = self._cluster.agents
        times, errors = join_members(self._new.settings, agents)
        times = times or [time.monotonic()]
        for name, error in sorted(errors.items())[:1]:
            self._context.err(one_line(f"{name} does not follow: {error}"))
        # Join the other new servers too. If gossip about the agents missed the leader, it would reap their nodes.
        join_members(self._new.settings, self._target.servers)
        # Deregister the old leader, or its services would be listed as healthy until the new leader reaps the node.
        self._new.put("/v1/catalog/deregister", body=json.dumps({"Node": self._cluster.name}).encode())
        joined = {name: agent for name, agent in agents.items() if name not in errors}
        missing = sorted({*errors, *await_calls(self._new, self._target, joined, self._old.settings)})
        leaving.join()
        if not missing:
            sessions = len(self._new.get("/v1/session/list").json_objects())
            self._context.out(f"Moved {len(agents):,} client agents and {sessions:,} sessions.")
            first_seconds, last_seconds = min(times) - begun, max(times) - begun
            self._context.out(
                f"Nobody could write for {first_seconds:.1f} s, and the last agent for {last_seconds:.1f} s at most."
            )
        return missing

    def _restart_steps(self) -> str:
        agent = next((agent.address for agent in self._cluster.agents.values()), "")
        join = f". Then run on {self._cluster.name}: {self._program} join {agent}" if agent else ""
        ending = " (the agents' sessions and locks may end)" if self._cluster.name in self._left else ""
        steps = f"restart these{ending}, in this order: {', '.join(map(one_line, self._left))}{join}"
        if len(self._left) > 1:  # the agents' gossip can mark a restarted server as left again
            steps += f"\n     Restart again any that {self._program} operator raft list-peers does not list in a minute"
        return steps

    def _explain_ways_out(self, missing: list[str]) -> None:
        old, new = self._program, self._new_program
        address = self._cluster.agents[missing[0]].address if missing else "AGENT"
        self._context.err(
            "The move is not complete. The old servers have ended, and the new ones have the state.\n"
            f"To go on: the log of such an agent says why it fails. Correct that, and run at a new server: {new} join "
            f"{address}\n"
            "To go back:\n"
            f"  1. To keep what was written since, run at a new server: {new} snapshot save FILE\n"
            f"  2. Run on each of {names(sorted(self._target.servers))}: {new} leave\n"
            f"  3. When they have ended, {self._restart_steps()}\n"
            f"  4. If you saved a snapshot: {old} snapshot restore FILE"
        )

    def _dry_run(self) -> None:
        """Copies the state once while the source still serves, and raises CommandError if that takes too long."""
        drain_seconds = parse_duration(self._cluster.settings.get("performance.leave_drain_time", "5s")) / SECOND
        with temporary_file() as file:
            begun = time.monotonic()
            self._download(file)
            read_seconds = time.monotonic() - begun
            if read_seconds > drain_seconds * DRAIN_SHARE:
                raise CommandError(
                    f"Reading the state takes {read_seconds:.1f} s, but {self._cluster.name} stops "
                    f"{drain_seconds:g} s after it has left: start it with "
                    f'performance {{ leave_drain_time = "{read_seconds / DRAIN_SHARE + 1:.0f}s" }}'
                )
            self._upload(file)
        self._copy_seconds = time.monotonic() - begun
        pause_seconds = (OURS_LEAVES_SECONDS if self._cluster.itself.is_ours else LEAVING_SECONDS) + (
            self._copy_seconds if self._copy_seconds > EARLY_SECONDS else 0
        )
        if pause_seconds > GRACE_SECONDS:
            raise CommandError(
                f"Copying everything takes {self._copy_seconds:.0f} s. After {GRACE_SECONDS - LEAVING_SECONDS:.0f} s, "
                "the target would forget the agents with their sessions"
            )
        self._context.out(
            f"Copied everything in {self._copy_seconds:.1f} s. Later, nobody can write for about {pause_seconds:.0f} s."
        )

    def _try_copy(self, probe: RpcProbe) -> None:
        """Repeats the checks of the new servers once they have the old cluster's state, with its tokens and its CA.

        The checks are retried, since the servers may need a moment to switch to that CA. Raises CommandError if a
        blocker remains.
        """
        for _ in range(TRIES):
            blockers = compare_servers(self._old.settings, self._new.settings, self._cluster, self._target).blockers
            blockers += probe.run(self._old.settings.token, has_old_state=True).blockers
            if not blockers:
                return
            time.sleep(RETRY.delay())
        self._context.err("The old servers go on as before. The new ones have a copy of their state.")
        Verdict(blockers).report(self._context)

    def _remove_follower(self, name: str) -> None:
        """Makes a follower leave. Returns when it is no longer a voter."""
        self._left.append(name)
        self._context.out(f"{one_line(name)} leaves. The others go on.")
        leaving = _Leaving(lambda: _api_of(self._old.settings, name, self._cluster.servers[name].host))
        reported = False

        def is_removed() -> bool:
            nonlocal reported
            if leaving.error and not reported:
                reported = True
                self._context.out(f"It cannot be asked from here ({leaving.error}). Run there: {self._program} leave")
            return name not in voters(self._old)

        _until(is_removed)

    def _copy(self, leaving: _Leaving) -> float:
        """Copies the leaving leader's state to the target, until the target has every acknowledged write.

        Returns the time at which the agents began to stop using the leader. They do so seconds before the leader
        rejects writes. So a small state is copied as soon as writes pause; often, nothing changes after that.
        """
        old, name = self._old, self._cluster.name

        def is_out() -> bool:
            if leaving.error is not None:
                self._left.remove(name)
                raise leaving.error
            members = old.get("/v1/agent/members").json_objects()
            return any(each["Name"] == name and each["Status"] == LEFT for each in members) or not _has_leader(old)

        _until(is_out)
        begun = time.monotonic()
        if self._can_transfer:
            self._transfer_leadership()
        copied = seen = 0
        seen_at, refuses = begun, False
        with temporary_file() as file:
            while not refuses or copied != seen:
                if not refuses and not _has_leader(old):
                    refuses = True
                    time.sleep(LATE_SECONDS)
                index = _wait_until_applied(old)
                if index != seen:
                    seen, seen_at = index, time.monotonic()
                is_quiet = time.monotonic() - seen_at > QUIET_SECONDS and self._copy_seconds < EARLY_SECONDS
                if copied != seen and (refuses or is_quiet):
                    self._download(file)
                    self._upload(file)
                    copied = seen
                else:
                    time.sleep(POLL_SECONDS)
        if time.monotonic() - self._grace_from > GRACE_SECONDS:
            raise CommandError(
                f"The copy took more than {GRACE_SECONDS:.0f} s: the target may forget the agents meanwhile"
            )
        return begun

    def _transfer_leadership(self) -> None:
        """Transfers the target's leadership, so that no nodes are reaped while the agents move.

        Once a minute, a leader removes the nodes of agents that gossip does not know, with their sessions and locks. A
        new leader has either just done so when it begins to serve, or has a longer grace period. Either way, the agents
        have time to join.
        """
        former = self._new.get("/v1/status/leader").json()
        self._new.request("POST", "/v1/operator/raft/transfer-leader").expect_ok()
        self._grace_from = time.monotonic()
        _until(lambda: self._new.get("/v1/status/leader").json() not in ("", former) and _has_leader(self._new))

    def _await_reaping(self) -> None:
        """Waits for the target's leader to reap unknown nodes, which leaves a minute until it does so again."""
        self._context.out("Waiting up to a minute for the right moment. Everything still works.")
        with temporary_file() as file:
            self._download(file)
            self._upload(file)
        deadline = time.monotonic() + REAPING_SECONDS
        while self._new.get(f"/v1/catalog/node/{self._cluster.name}").json():
            if time.monotonic() > deadline:
                raise CommandError(f"The leader of {self._target.url} does not clean up its catalog: see its log")
            time.sleep(POLL_SECONDS)
        self._grace_from = time.monotonic()

    def _download(self, file: BinaryIO) -> None:
        file.seek(0)
        file.truncate()
        with Client(self._old.settings, read_query=STALE) as client, ProgressLine(self._context.io.stderr) as progress:
            download(client, file, progress)

    def _upload(self, file: BinaryIO) -> None:
        with ProgressLine(self._context.io.stderr) as progress:
            response = upload(self._new, file, progress, 0, self._context.flags.boolean(DROP_FLAG.name))
        self._warnings.update(self._context.warn(response, self._warnings).warnings)
        self._new.settings.token = self._old.settings.token  # the target has the source's tokens now
        mark_nodes(self._new, self._cluster.agents)


class _Leaving(threading.Thread):
    """A thread that asks a server to leave its cluster, which takes seconds. ``error`` is set if the request fails."""

    def __init__(self, find: Callable[[], Settings]) -> None:
        super().__init__(daemon=True)
        self.error: ClientError | None = None
        self._find = find
        self.start()

    def run(self) -> None:
        try:
            with Client(self._find()) as client:
                client.put("/v1/agent/leave")
        except ClientError as error:
            self.error = error


def _wait_until_applied(client: Client) -> int:
    """Waits until the server has applied its whole log, and returns that index."""
    raft: dict[str, str] = {}

    def is_applied() -> bool:
        raft.update(client.get("/v1/agent/self").json_object()["Stats"]["raft"])
        return raft["applied_index"] == raft["last_log_index"]

    _until(is_applied)
    return int(raft["last_log_index"])


def _has_leader(client: Client) -> bool:
    """Whether a leader with a quorum serves consistent reads. Raises ClientError."""
    response = client.request("GET", "/v1/kv/", (("keys", ""), ("separator", "/"), ("consistent", "")))
    if response.status == 500 and error_texts.NO_LEADER.matches(response.body):
        return False
    if response.status != 404:  # 404 only means that the KV store is empty.
        response.expect_ok()
    return True


def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(POLL_SECONDS)
