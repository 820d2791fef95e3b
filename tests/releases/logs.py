"""Logs of released versions, and the states that they led to there: what a command does is part of its format.

Each line of ``logs/NAME.gz`` is a log: the entries, and then the snapshot after them, all in hexadecimal digits.
``raft/NAME`` is the directory of a server that has the first of these logs, with a snapshot half way. Both are written
once, with the sources of the release NAME:

    python -m tests.releases.logs NAME

A log is a walk at random through everything that commands can do to each other: names in other capitals, sessions that
end with their node or check, transactions that fail half way, a history of keys that is cut and forgotten. Some logs
end with bursts that chance would not produce: a flapping check, and rapid writes while the clock is set back.
"""

import gzip
import sys
from binascii import hexlify, unhexlify
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from pyconsul.formats import LOG_FORMAT, RELEASES
from pyconsul.model.acl import WEAK, AuthMethod, BindingRule, Policy, Role, Rule, Token
from pyconsul.model.ca import CaState, Root
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.history import Author
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery, Template
from pyconsul.model.session import ServiceCheckRef, Session
from pyconsul.raft.messages import CONFIG, NOOP, NORMAL, Configuration, Entry, HardState, Server, SnapshotMeta
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.history.key_history import PACE_MAX, QUICK_MS
from pyconsul.state.status_history import CHANGES_MAX
from pyconsul.state.store import Store
from pyconsul.storage.raft_storage import RaftStorage

LOGS_OF, DIRECTORY_OF = Path(__file__).parent / "logs", Path(__file__).parent / "raft"
FIRST_INDEX = 3
"""Before it are the cluster's configuration and the first leader's entry."""
LOGS, ENTRIES = 100, 40
BEGIN_MS = 1_800_000_000_000
SERVERS = Configuration((Server("a", "10.0.0.1:8300", True),))


class Walk:
    """Makes commands out of few names, so that they meet."""

    def __init__(self, random: Random) -> None:
        self._random = random

    def _choose[T](self, options: Sequence[T]) -> T:
        return self._random.choice(options)

    def entries(self) -> Iterator[bytes]:
        yield c.encode(c.Register(Node("", "server", "10.0.0.1", "dc1")))
        yield c.encode(c.FormatSet(LOG_FORMAT, RELEASES[LOG_FORMAT]))
        yield c.encode(c.HistoryKeep(True, at=BEGIN_MS))
        yield c.encode(self._timeline())
        makers = [
            *[self._register] * 5, *[self._transaction] * 5, *[self._key] * 4, *[self._session] * 3, self._deregister,
            self._operator, self._access, self._mesh, self._history,
        ]  # fmt: skip
        for number in range(ENTRIES):
            author = msgspec.msgpack.encode(Author(self._id("d"), self._choose(["", "deploy"]), "10.0.0.9"))
            yield with_header(c.encode(self._choose(makers)()), self._choose([author, b""]), BEGIN_MS + number)
        for burst in (self._flapping_check, self._rapid_writes, self._repeated_links):
            if self._random.random() < 0.2:
                yield from (with_header(c.encode(command), b"", at) for command, at in burst(BEGIN_MS + ENTRIES))

    def _spelled(self, *names: str) -> str:
        name = self._choose(names)
        return self._choose([name, name, name.upper()])

    def _index(self) -> int:
        return self._choose([0, self._random.randint(FIRST_INDEX, FIRST_INDEX + ENTRIES)])

    def _id(self, kind: str) -> str:
        return f"{kind * 8}-0000-4000-8000-00000000000{self._random.randint(1, 4)}"

    # Catalog

    def _node(self) -> Node:
        name = self._spelled("n", "m", "web1")
        own_id = {"n": "aaaaaaaa-0000-4000-8000-000000000001", "m": "aaaaaaaa-0000-4000-8000-000000000002"}
        return Node(
            self._choose([*[own_id.get(name.lower(), "")] * 8, "", self._id("a"), self._id("A")]), name,
            self._choose(["10.0.0.1", "10.0.0.2"]), "dc1", self._choose([None, {}]), {"rack": "1"},
            modify_index=self._index(),
        )  # fmt: skip

    def _service(self) -> Service:
        return Service(
            self._spelled("n", "m", "web1"), self._spelled("s", "t", ""), self._spelled("web", "db", "proxy"),
            self._choose([None, [], ["a"]]), self._choose(["", "", "", "10.1.1.1", "0.0.0.0"]),
            self._choose([None, {"version": "1"}]), self._random.randint(0, 2),
            kind=self._choose(["", "", "connect-proxy"]), proxy=self._choose([None, {"DestinationServiceName": "Web"}]),
            connect=self._choose([None, None, {"Native": True}]), modify_index=self._index(),
        )  # fmt: skip

    def _check(self) -> Check:
        return Check(
            self._spelled("n", "m", "web1"), self._spelled("c", "d", "serfHealth", ""), "check",
            self._choose(["passing", "passing", "warning", "critical", ""]),
            service_id=self._spelled("", "", "s", "t"), modify_index=self._index(),
        )  # fmt: skip

    def _register(self) -> c.Command[Any]:
        checks = [self._check() for _ in range(self._random.randint(0, 2))]
        return c.Register(self._node(), self._choose([None, self._service()]), checks, self._choose([True, False]))

    def _deregister(self) -> c.Command[Any]:
        return c.Deregister(self._spelled("n", "m", "web1"), self._choose(["", "s", "T"]), self._choose(["", "C"]))

    # Keys and sessions

    def _name(self) -> bytes:
        return self._choose([b"a", b"a/b", b"a/c", b"b", b"b/\xff"])

    def _holder(self) -> str:
        return self._choose([self._id("b"), self._id("b"), self._id("b").upper(), "", "none"])

    def _session(self) -> c.Command[Any]:
        if self._random.random() < 0.2:
            return c.SessionDestroy(self._holder())
        checks = (
            self._choose([None, [], ["c"]]),
            self._choose([None, [ServiceCheckRef("D")]]),
            self._choose([[], ["d"]]),
        )
        behavior = self._choose(["release", "delete"])
        return c.SessionCreate(Session(self._id("b"), "", self._spelled("n", "m"), 15, behavior, "", *checks))

    def _key(self) -> c.Command[Any]:
        name, value, flags = self._name(), self._choose([b"", b"v", b"w"]), self._choose([0, 0, 2**64 - 1])
        return self._choose([
            c.KVSet(name, value, flags), c.KVCas(name, value, flags, self._index()), c.KVDelete(name),
            c.KVLock(name, value, flags, self._holder()), c.KVLock(name, value, flags, self._holder()),
            c.KVUnlock(name, value, flags, self._holder()), c.KVDeleteCas(name, self._index()),
            c.KVDeleteTree(name),
        ])  # fmt: skip

    def _transaction(self) -> c.Command[Any]:
        return c.Txn([self._operation() for _ in range(self._random.randint(1, 3))])

    def _operation(self) -> c.TxnOp:
        verb = self._choose(["set", "set", "set", "cas", "delete", "delete-cas", "get", "odd"])
        on_keys = [verb, "lock", "unlock", "get-tree", "get-or-empty", "check-index", "check-session", "delete-tree"]
        key = c.KVOp(self._choose(on_keys), self._name(), b"t", 0, self._index(), self._holder())
        catalog = c.NodeOp(verb, self._node()), c.ServiceOp(verb, self._service()), c.CheckOp(verb, self._check())
        if self._random.random() < 0.1:
            return c.CheckOp("delete", self._check())
        options: list[c.TxnOp] = [key, key, key, *catalog]
        return self._choose(options)

    def _history(self) -> c.Command[Any]:
        keep = c.HistoryKeep(self._random.random() < 0.8, self._index(), BEGIN_MS + ENTRIES)
        exclude = c.HistoryExclude(self._choose([[], [b"a/"], [b"a", b"b/"]]), BEGIN_MS + ENTRIES)
        trim = c.HistoryTrim(self._name(), self._index(), BEGIN_MS + ENTRIES)
        return self._choose([keep, c.HistoryForget(self._name(), self._choose([True, False])), exclude, trim])

    # Bursts: commands with their times

    def _flapping_check(self, at: int) -> Iterator[tuple[c.Command[Any], int]]:
        """More changes than the status history keeps."""
        node, service = Node("", "flapping", "10.0.0.3", "dc1"), Service("flapping", "s", "web")
        for number in range(CHANGES_MAX + 2):
            check = Check("flapping", "c", "check", "critical" if number % 2 else "passing", service_id="s")
            yield c.Register(node, service, [check]), at + number

    def _rapid_writes(self, at: int) -> Iterator[tuple[c.Command[Any], int]]:
        """The history coalesces them, except across a clock that is set back far enough."""
        name = self._name()
        for number in range(PACE_MAX + 3):
            yield c.KVSet(name, b"%d" % number, 0), at + number
        yield c.KVSet(name, b"earlier", 0), at - self._choose([1, QUICK_MS])

    def _repeated_links(self, at: int) -> Iterator[tuple[c.Command[Any], int]]:
        """Changes a role that links to a policy twice."""
        yield c.AclSet(Policy("p4", "twice")), at
        for policies in (["p4", "p4"], ["p4"]):
            yield c.AclSet(Role("r4", "twice", policies=policies)), at

    # The rest

    def _timeline(self) -> c.Command[Any]:
        return c.TimelineSet(self._id("e"), self._choose([True, False]))

    def _operator(self) -> c.Command[Any]:
        return self._choose([
            c.TombstoneReap(self._index()), c.AutopilotConfigSet({"MinQuorum": self._index()}, self._choose([-1, 0])),
            c.CoordinateBatch([(self._spelled("n", "m"), [0.5] * 8, 1.5, 0.0, 1e-5)]), self._timeline(),
        ])  # fmt: skip

    def _access(self) -> c.Command[Any]:
        number = self._choose("123")
        rules = [Rule("key", "a", True, "read", self._choose(["", WEAK]))]
        return self._choose([
            c.AclSet(Policy(f"p{number}", self._spelled("read", "write"), rules=rules)),
            c.AclSet(Role(f"r{number}", self._spelled("one", "two"), policies=["p1"])),
            c.AclSet(Token(f"t{number}", f"s{number}", policies=["p1"], roles=["r1"], auth_method="ci")),
            c.AclSet(AuthMethod("ci", "jwt", ttl_ns=5)), c.AclSet(BindingRule(f"b{number}", "ci")),
            c.AclDelete(self._choose(["acl-policies", "acl-tokens", "acl-auth-methods"]), [f"p{number}", "ci"]),
            c.AclBootstrap(Token("boot", f"secret{number}"), self._index()),
        ])  # fmt: skip

    def _mesh(self) -> c.Command[Any]:
        name, session = self._spelled("web", "db"), self._choose(["", self._id("b")])
        template = Template(self._choose(["", "", "name_prefix_match"]))
        query = PreparedQuery(self._id("c"), name, session, template=template, service=ServiceQuery("web"))
        root = Root("0a", 1, "2b", 1, 2, "certificate", "key", "ec", 256, signer=self._choose(["", "signer"]))
        return self._choose([
            c.ConfigEntrySet(ConfigEntry("service-defaults", name, {"Protocol": "http"}), self._choose([-1, 0])),
            c.ConfigEntryDelete("service-defaults", name, self._choose([-1, self._index()])),
            c.AuthoritySet(CaState("id", {"LeafCertTTL": "72h"}, [root]), self._index()),
            c.PreparedQuerySet(query, self._choose([True, False])), c.PreparedQueryDelete(self._id("c")),
        ])  # fmt: skip


def state_after(entries: Iterable[bytes]) -> StateMachine:
    machine = StateMachine(Store())
    for index, entry in enumerate(entries, FIRST_INDEX):
        machine.apply_bytes(index, entry)
    return machine


def replay(name: str) -> Iterator[tuple[Store, Store]]:
    """For each log of a release: the state that it leads to here, and the one that it led to there."""
    for line in gzip.decompress((LOGS_OF / f"{name}.gz").read_bytes()).splitlines():
        *entries, state = map(unhexlify, line.split())
        then = StateMachine(Store())
        then.restore([state])
        yield state_after(entries).store, then.store


def write(name: str) -> None:
    lines = []
    for number in range(LOGS):
        entries = list(Walk(Random(f"{name} {number}")).entries())
        state = b"".join(state_after(entries).snapshot())
        lines.append(b" ".join(map(hexlify, (*entries, state))) + b"\n")
    LOGS_OF.mkdir(exist_ok=True)
    with (LOGS_OF / f"{name}.gz").open("xb") as file:
        file.write(gzip.compress(b"".join(lines), mtime=0))
    store([unhexlify(entry) for entry in lines[0].split()[:-1]], DIRECTORY_OF / name)


def store(entries: Sequence[bytes], folder: Path) -> None:
    storage, half = RaftStorage.open(folder), len(entries) // 2
    before = [Entry(1, 1, CONFIG, msgspec.msgpack.encode(SERVERS)), Entry(1, 2, NOOP, b"")]
    log = [*before, *(Entry(1, index, NORMAL, data) for index, data in enumerate(entries, FIRST_INDEX))]
    storage.save(HardState(1, "a", len(log)), log)
    machine = state_after(entries[:half])
    writer = storage.snapshots.create(SnapshotMeta(machine.applied_index, 1, SERVERS, 1))
    for chunk in machine.snapshot():
        writer.write(chunk)
    writer.commit()
    storage.close()
    (folder / "lock").unlink()
    for segment in folder.glob("*.wal"):
        segment.write_bytes(segment.read_bytes().rstrip(b"\0"))  # room for more


if __name__ == "__main__":
    write(*sys.argv[1:])
