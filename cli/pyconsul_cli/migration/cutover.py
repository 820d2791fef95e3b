"""The cutover of a cluster with its client agents: no write is lost, and no lock is held twice.

Consul has no read-only mode. But a server that leaves its cluster drains for some seconds, and rejects writes
meanwhile. So the old servers leave:

1. The followers, one at a time. The leader has all data, and continues alone.
2. The leader. The agents drop it, and once it rejects writes, its snapshot is restored on the new servers.

Then the new servers join the agents, which fail over to them. Until then, a rollback is possible: restart the old
servers, the leader first.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from copy import copy
from typing import Any, BinaryIO

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.settings import Settings
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.host_port import join_host_port
from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.commands.snapshot import download, upload
from pyconsul_cli.migration.preflight import LEFT, Cluster, check_preconditions, inspect_cluster, unsupported_features
from pyconsul_cli.progress import Progress
from pyconsul_cli.temporary_file import temporary_file
from pyconsul_cli.terminal import one_line

POLL_S = 0.05
NOTICE_S = 30.0
"""How long to wait for another agent to follow."""
SPREAD_S = 1.0
LATE_S = 0.1
"""A write that was in flight when the leader began to reject writes has reached its log by then."""
QUIET_S = 0.3
EARLY_S = 2.5
"""A state that takes longer to copy is not copied speculatively."""
DRAIN_SHARE = 0.45
"""The fraction of the leader's drain time that one copy may take: a write in flight may force a second copy."""
GRACE_S = 45.0
"""A new leader keeps the nodes of absent agents for a grace period of a minute, and the agents need some time to
join.
"""
LEAVING_S, OURS_LEAVES_S = 4.0, 1.0
"""How long a leader still accepts writes after its agents have dropped it: Consul's, and pyconsul's."""
NAMED_MAX = 20
STALE = (("stale", ""),)
NO_LEADER = b"No cluster leader"


def cut_over(context: Context, source: Settings, target: Settings) -> int:
    """Raises ClientError, CommandError."""
    with Client(source) as old, Client(target) as new:
        old_cluster, new_cluster = inspect_cluster(old), inspect_cluster(new)
        check_preconditions(old, new, old_cluster, new_cluster)
        _print_plan(context, old_cluster, new_cluster, unsupported_features(old, old_cluster, new_cluster))
        if not context.flags.boolean("overwrite") and not context.confirm(
            f"\nReplace the whole state of {new_cluster.url}, and move the agents to it?"
        ):
            raise CommandError("Nothing was changed.")
        return _Cutover(context, old, new, old_cluster).run()


def _print_plan(context: Context, old: Cluster, new: Cluster, stops: Sequence[str]) -> None:
    for word, cluster in (("Source", old), ("Target", new)):
        context.out(f"{word}: {cluster.url}, {len(cluster.servers):,} servers, {len(cluster.agents):,} client agents")
    if stops:
        context.out("This will not work afterwards:")
        context.lines(f"  {line}" for line in stops[:NAMED_MAX])
        if len(stops) > NAMED_MAX:
            context.out(f"  and {len(stops) - NAMED_MAX:,} more")


class _Cutover:
    def __init__(self, context: Context, old: Client, new: Client, cluster: Cluster) -> None:
        self._context = context
        self._old = old
        self._new = new
        self._cluster = cluster
        self._program = "pyconsul" if cluster.is_ours else "consul"
        """The command that the old servers run."""
        self._left: list[str] = []
        """The servers that have left, in the order in which they can be restarted."""

    def run(self) -> int:
        name = self._cluster.name
        others = sorted(self._cluster.servers.keys() - {name})
        try:
            self._dry_run()
            for other in others:
                self._remove_follower(other)
            self._context.out(f"{one_line(name)} leaves. Nobody can write until the agents have moved.")
            leaving = _Leaving(self._old.settings)
            begun = self._copy(leaving)
        except (ClientError, CommandError, KeyboardInterrupt):
            if self._left:
                join = f"{self._program} join {next(iter(self._cluster.agents.values()), '')}"
                self._context.err(
                    "Nothing has moved. To go on as before, start these again, in this order: "
                    f"{_names(self._left)}. Then run on {name}: {join}"
                )
            raise
        first_at, missing = self._move_agents()
        first_s, last_s = first_at - begun, time.monotonic() - begun
        leaving.join()
        self._context.out(
            f"{_names([name, *others])} have ended. Never start them again with their data. On each: systemctl disable "
            f"{self._program}"
        )
        agents = len(self._cluster.agents) - len(missing)
        sessions = len(self._new.get("/v1/session/list").json_objects())
        self._context.out(f"Moved {agents:,} client agents and {sessions:,} sessions.")
        self._context.out(f"Nobody could write for {first_s:.1f} s, and the last agent for {last_s:.1f} s at most.")
        if missing:
            self._context.out(f"These have not come: {_names(missing)}")
        return 1 if missing else 0

    def _dry_run(self) -> None:
        """A dry run: copies once while the source is up, to measure how long it takes."""
        drain_s = parse_duration(self._old.get("/v1/agent/self").json_object()["DebugConfig"]["LeaveDrainTime"]) / 1e9
        with temporary_file() as file:
            begun = time.monotonic()
            self._download(file)
            read_s = time.monotonic() - begun
            if read_s > drain_s * DRAIN_SHARE:
                raise CommandError(
                    f"Reading the state takes {read_s:.1f} s, but {self._cluster.name} stops {drain_s:g} s after it "
                    f'has left: start it with performance {{ leave_drain_time = "{read_s / DRAIN_SHARE + 1:.0f}s" }}'
                )
            self._upload(file)
        self._copy_s = time.monotonic() - begun
        pause_s = (OURS_LEAVES_S if self._cluster.is_ours else LEAVING_S) + (
            self._copy_s if self._copy_s > EARLY_S else 0
        )
        if pause_s > GRACE_S:
            raise CommandError(
                f"Copying everything takes {self._copy_s:.0f} s. After {GRACE_S - LEAVING_S:.0f} s, the target would "
                "forget the agents with their sessions"
            )
        self._context.out(
            f"Copied everything in {self._copy_s:.1f} s. Later, nobody can write for about {pause_s:.0f} s."
        )

    def _remove_follower(self, name: str) -> None:
        """Makes a follower leave. Returns when it is no longer a voter."""
        self._left.append(name)
        self._context.out(f"{one_line(name)} leaves. The others go on.")
        leaving = _Leaving(_at(self._old.settings, self._cluster.servers[name][0]))
        reported = False

        def is_removed() -> bool:
            nonlocal reported
            if leaving.error and not reported:
                reported = True
                self._context.out(f"It cannot be asked from here ({leaving.error}). Run there: {self._program} leave")
            return all(server["Node"] != name for server in _voters(self._old))

        _until(is_removed)

    def _copy(self, leaving: _Leaving) -> float:
        """Returns once the target has every acknowledged write. The result is when the agents began to drop the leader.

        They do so seconds before it rejects writes. So a small state is copied as soon as writes pause; often, nothing
        changes after that.
        """
        old, name = self._old, self._cluster.name

        def is_out() -> bool:
            if leaving.error is not None:
                raise leaving.error
            members = old.get("/v1/agent/members").json_objects()
            return any(each["Name"] == name and each["Status"] == LEFT for each in members) or not _has_leader(old)

        _until(is_out)
        begun = time.monotonic()
        self._left.insert(0, name)
        elected_at = self._transfer_leadership()
        copied = seen = 0
        seen_at, refuses = begun, False
        with temporary_file() as file:
            while not refuses or copied != seen:
                if not refuses and not _has_leader(old):
                    refuses = True
                    time.sleep(LATE_S)
                index = _wait_until_applied(old)
                if index != seen:
                    seen, seen_at = index, time.monotonic()
                is_quiet = time.monotonic() - seen_at > QUIET_S and self._copy_s < EARLY_S
                if copied != seen and (refuses or is_quiet):
                    self._download(file)
                    self._upload(file)
                    copied = seen
                else:
                    time.sleep(POLL_S)
        if time.monotonic() - elected_at > GRACE_S:
            raise CommandError(f"The copy took more than {GRACE_S:.0f} s: the target may forget the agents meanwhile")
        return begun

    def _transfer_leadership(self) -> float:
        """Transfers the target's leadership, and returns the time of that.

        Once a minute, a leader reaps the nodes of unknown agents, with their sessions and locks. A new leader has
        either done so before it serves, or has a longer grace period. That leaves time for the agents to join.
        """
        former = self._new.get("/v1/status/leader").json()
        self._new.request("POST", "/v1/operator/raft/transfer-leader").expect_ok()
        elected_at = time.monotonic()
        _until(lambda: self._new.get("/v1/status/leader").json() not in ("", former) and _has_leader(self._new))
        return elected_at

    def _download(self, file: BinaryIO) -> None:
        file.seek(0)
        file.truncate()
        with Client(self._old.settings, read_query=STALE) as client, Progress(self._context.io.stderr) as progress:
            download(client, file, progress)

    def _upload(self, file: BinaryIO) -> None:
        with Progress(self._context.io.stderr) as progress:
            self._context.warn(upload(self._new, file, progress))
        self._new.settings.token = self._old.settings.token  # the target has the source's tokens now

    def _move_agents(self) -> tuple[float, list[str]]:
        """Returns the time at which the first agent joined, and the names of those that did not.

        The first one gossips the new servers to the others. Each is still joined explicitly: in a small cluster, gossip
        may take half a minute. No agent is ready before it knows that the old servers are gone.
        """
        waiting = deque(self._cluster.agents.items())
        deadline = time.monotonic() + NOTICE_S
        first_at = 0.0
        try:
            while waiting:
                try:
                    self._new.put(f"/v1/agent/join/{waiting[0][1]}")
                except ClientError as error:
                    waiting.rotate(-1)
                    if time.monotonic() > deadline:
                        if first_at:
                            break
                        self._context.err(f"The agents do not follow yet: {error}")
                        deadline += NOTICE_S
                    time.sleep(POLL_S)
                else:
                    waiting.popleft()
                    if not first_at:
                        first_at = time.monotonic()
                        time.sleep(SPREAD_S)  # the new servers are busy with agents that learn of them by gossip
                    deadline = time.monotonic() + NOTICE_S
        except KeyboardInterrupt:
            self._context.err(f"The new servers have everything but the agents. There: pyconsul join {waiting[0][1]}")
            raise
        return first_at or time.monotonic(), sorted(name for name, _ in waiting)


class _Leaving(threading.Thread):
    """Makes a server leave, which takes seconds. ``error``: why that failed."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(daemon=True)
        self.error: ClientError | None = None
        self._settings = settings
        self.start()

    def run(self) -> None:
        with Client(self._settings) as client:
            try:
                client.put("/v1/agent/leave")
            except ClientError as error:
                self.error = error


def _at(settings: Settings, host: str) -> Settings:
    """The same settings for another host."""
    found = copy(settings)
    found.host = host
    found.authority = host if settings.port is None else join_host_port(host, settings.port)
    return found


def _voters(client: Client) -> list[dict[str, Any]]:
    servers = client.get("/v1/operator/raft/configuration").json_object()["Servers"]
    return [server for server in servers if server["Voter"]]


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
    if response.status == 500 and NO_LEADER in response.body:
        return False
    if response.status != 404:  # there are no keys
        response.expect_ok()
    return True


def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(POLL_S)


def _names(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMED_MAX:,} more" if len(names) > NAMED_MAX else ""
    return one_line(", ".join(names[:NAMED_MAX])) + more
