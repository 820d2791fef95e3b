"""Moves a cluster with its client agents: nothing is lost, and no lock is held twice.

Consul cannot refuse writes for a while. But a server that leaves its cluster goes on for some seconds, and refuses
them. So the old servers leave:

1. All but the leader, one after the other. It has everything, and goes on alone.
2. The leader. The agents forget it, and when it refuses writes, its state goes to the new servers.

Then the new servers join the agents, which follow them. Until then, everything can be undone: the old servers are
started again, the leader first.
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
from pyconsul_cli.migration.beforehand import LEFT, Cluster, demand, look, what_would_stop
from pyconsul_cli.progress import Progress
from pyconsul_cli.scratch import scratch_file
from pyconsul_cli.terminal import one_line

EVERY_S = 0.05
NOTICE_S = 30.0
"""How long to wait for another agent to follow."""
SPREAD_S = 1.0
LATE_S = 0.1
"""A write that had begun when the leader began to refuse others has come to its log by then."""
QUIET_S = 0.3
EARLY_S = 2.5
"""A state that takes longer to copy is copied only once."""
PART_MAX = 0.45
"""A copy may take this part of the time in which the leader refuses writes and still answers: a write on its way may
demand a second copy."""
SPARED_S = 45.0
"""A new leader spares the nodes of agents that have yet to come for a minute, and these need some time."""
LEAVING_S, OURS_LEAVES_S = 4.0, 1.0
"""So long a leader goes on after its agents have forgotten it: Consul's, and ours."""
NAMED_MAX = 20
STALE = (("stale", ""),)
NO_LEADER = b"No cluster leader"


def hand_over(context: Context, source: Settings, target: Settings) -> int:
    """Raises ClientError, CommandError."""
    with Client(source) as old, Client(target) as new:
        old_cluster, new_cluster = look(old), look(new)
        demand(old, new, old_cluster, new_cluster)
        _tell(context, old_cluster, new_cluster, what_would_stop(old, old_cluster, new_cluster))
        if not context.flags.boolean("overwrite") and not context.agreed(
            f"\nReplace the whole state of {new_cluster.url}, and move the agents to it?"
        ):
            raise CommandError("Nothing was changed.")
        return _Move(context, old, new, old_cluster).run()


def _tell(context: Context, old: Cluster, new: Cluster, stops: Sequence[str]) -> None:
    for word, cluster in (("Source", old), ("Target", new)):
        context.out(f"{word}: {cluster.url}, {len(cluster.servers):,} servers, {len(cluster.agents):,} client agents")
    if stops:
        context.out("This will not work afterwards:")
        context.lines(f"  {line}" for line in stops[:NAMED_MAX])
        if len(stops) > NAMED_MAX:
            context.out(f"  and {len(stops) - NAMED_MAX:,} more")


class _Move:
    def __init__(self, context: Context, old: Client, new: Client, cluster: Cluster) -> None:
        self._context = context
        self._old = old
        self._new = new
        self._cluster = cluster
        self._program = "pyconsul" if cluster.is_ours else "consul"
        """The command that the old servers run."""
        self._left: list[str] = []
        """In the order in which they can be started again."""

    def run(self) -> int:
        name = self._cluster.name
        others = sorted(self._cluster.servers.keys() - {name})
        try:
            self._rehearse()
            for other in others:
                self._dismiss(other)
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

    def _rehearse(self) -> None:
        """Copies once while everything works, to know how long it takes."""
        drain_s = parse_duration(self._old.get("/v1/agent/self").json_object()["DebugConfig"]["LeaveDrainTime"]) / 1e9
        with scratch_file() as file:
            begun = time.monotonic()
            self._download(file)
            read_s = time.monotonic() - begun
            if read_s > drain_s * PART_MAX:
                raise CommandError(
                    f"Reading the state takes {read_s:.1f} s, but {self._cluster.name} stops {drain_s:g} s after it "
                    f'has left: start it with performance {{ leave_drain_time = "{read_s / PART_MAX + 1:.0f}s" }}'
                )
            self._upload(file)
        self._copy_s = time.monotonic() - begun
        pause_s = (OURS_LEAVES_S if self._cluster.is_ours else LEAVING_S) + (
            self._copy_s if self._copy_s > EARLY_S else 0
        )
        if pause_s > SPARED_S:
            raise CommandError(
                f"Copying everything takes {self._copy_s:.0f} s. After {SPARED_S - LEAVING_S:.0f} s, the target would "
                "forget the agents with their sessions"
            )
        self._context.out(
            f"Copied everything in {self._copy_s:.1f} s. Later, nobody can write for about {pause_s:.0f} s."
        )

    def _dismiss(self, name: str) -> None:
        """Lets a server leave. Returns when the others go on without it."""
        self._left.append(name)
        self._context.out(f"{one_line(name)} leaves. The others go on.")
        leaving = _Leaving(_at(self._old.settings, self._cluster.servers[name][0]))
        asked = False

        def is_removed() -> bool:
            nonlocal asked
            if leaving.error and not asked:
                asked = True
                self._context.out(f"It cannot be asked from here ({leaving.error}). Run there: {self._program} leave")
            return all(server["Node"] != name for server in _voters(self._old))

        _until(is_removed)

    def _copy(self, leaving: _Leaving) -> float:
        """Returns when the agents began to forget the leader, as soon as the target has all that it ever confirmed.

        They do that seconds before it refuses writes: as soon as none come, a small state is copied. Often, nothing
        changes any more.
        """
        old, name = self._old, self._cluster.name

        def is_out() -> bool:
            if leaving.error is not None:
                raise leaving.error
            members = old.get("/v1/agent/members").json_objects()
            return any(each["Name"] == name and each["Status"] == LEFT for each in members) or not _is_led(old)

        _until(is_out)
        begun = time.monotonic()
        self._left.insert(0, name)
        elected_at = self._elect()
        copied = seen = 0
        seen_at, refuses = begun, False
        with scratch_file() as file:
            while not refuses or copied != seen:
                if not refuses and not _is_led(old):
                    refuses = True
                    time.sleep(LATE_S)
                index = _settled(old)
                if index != seen:
                    seen, seen_at = index, time.monotonic()
                is_quiet = time.monotonic() - seen_at > QUIET_S and self._copy_s < EARLY_S
                if copied != seen and (refuses or is_quiet):
                    self._download(file)
                    self._upload(file)
                    copied = seen
                else:
                    time.sleep(EVERY_S)
        if time.monotonic() - elected_at > SPARED_S:
            raise CommandError(f"The copy took more than {SPARED_S:.0f} s: the target may forget the agents meanwhile")
        return begun

    def _elect(self) -> float:
        """Gives the target a new leader, and returns when.

        Once a minute, a leader removes nodes whose agents it does not know, with their sessions and locks. A new one
        has done so before it answers, or spares them for longer: so there is time until the agents come.
        """
        former = self._new.get("/v1/status/leader").json()
        self._new.request("POST", "/v1/operator/raft/transfer-leader").expect_ok()
        elected_at = time.monotonic()
        _until(lambda: self._new.get("/v1/status/leader").json() not in ("", former) and _is_led(self._new))
        return elected_at

    def _download(self, file: BinaryIO) -> None:
        file.seek(0)
        file.truncate()
        with Client(self._old.settings, read_query=STALE) as client, Progress(self._context.io.stderr) as progress:
            download(client, file, progress)

    def _upload(self, file: BinaryIO) -> None:
        with Progress(self._context.io.stderr) as progress:
            self._context.warn(upload(self._new, file, progress))
        self._new.settings.token = self._old.settings.token  # the tokens are those of the source now

    def _move_agents(self) -> tuple[float, list[str]]:
        """Returns when the first has followed, and the names of those that do not.

        It tells the others of the new servers. Each is joined by itself nevertheless: in a small cluster, an agent may
        hear of them only after half a minute. None is ready before it knows that the old ones are gone.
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
                    time.sleep(EVERY_S)
                else:
                    waiting.popleft()
                    if not first_at:
                        first_at = time.monotonic()
                        time.sleep(SPREAD_S)  # the new servers have enough to do with those that hear of them
                    deadline = time.monotonic() + NOTICE_S
        except KeyboardInterrupt:
            self._context.err(f"The new servers have everything but the agents. There: pyconsul join {waiting[0][1]}")
            raise
        return first_at or time.monotonic(), sorted(name for name, _ in waiting)


class _Leaving(threading.Thread):
    """Lets a server leave, which takes it seconds. ``error``: why it did not."""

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
    """The same port of another server."""
    found = copy(settings)
    found.host = host
    found.authority = host if settings.port is None else join_host_port(host, settings.port)
    return found


def _voters(client: Client) -> list[dict[str, Any]]:
    servers = client.get("/v1/operator/raft/configuration").json_object()["Servers"]
    return [server for server in servers if server["Voter"]]


def _settled(client: Client) -> int:
    """Up to where the state has everything that was written."""
    raft: dict[str, str] = {}

    def is_applied() -> bool:
        raft.update(client.get("/v1/agent/self").json_object()["Stats"]["raft"])
        return raft["applied_index"] == raft["last_log_index"]

    _until(is_applied)
    return int(raft["last_log_index"])


def _is_led(client: Client) -> bool:
    """Whether a leader with a majority answers. Raises ClientError."""
    answer = client.request("GET", "/v1/kv/", (("keys", ""), ("separator", "/"), ("consistent", "")))
    if answer.status == 500 and NO_LEADER in answer.body:
        return False
    if answer.status != 404:  # there are no keys
        answer.expect_ok()
    return True


def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(EVERY_S)


def _names(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMED_MAX:,} more" if len(names) > NAMED_MAX else ""
    return one_line(", ".join(names[:NAMED_MAX])) + more
