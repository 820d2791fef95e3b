"""The servers of server_cluster.py with only keys that expire, for long enough that a TTL outlasts several leaders.

Faults are rarer than there, so that a key which stays too long stands out. Backups are saved and restored, too.

Run one seed and see its story:
    python -m tests.sim.ttl_cluster SEED
"""

import argparse
import asyncio
import random
from collections import defaultdict
from functools import partial
from typing import Any

from pyconsul.errors import PyconsulError
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.archive.state_reader import StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.fsm.commands import RestoreEnd, RestorePiece
from pyconsul.state.fsm.state_stream import encode_rows
from tests.sim.runtime import IO, Violation
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.convergence import calm_down
from tests.sim.servers.fakes import surroundings
from tests.sim.servers.fault_model import HEARSAY
from tests.sim.servers.kv_clients import sleep
from tests.sim.servers.ttl_clients import TtlUsers

SECONDS = 60.0
TTLS_SECONDS = [0.3, 3.0, 30.0]
WITHOUT = frozenset({"disk", "exception", "corruption"})


class TtlSimulation(ServerSimulation):
    def __init__(self, seed: int, story: bool = False) -> None:
        super().__init__(seed, SECONDS, WITHOUT, story, HEARSAY)
        self._random = chance = random.Random(f"backups of {seed}")
        self.ttl_users = TtlUsers(self, TTLS_SECONDS, chance.choice([0.1, 0.5, 10.0]))
        self.setting.nemesis_pause, self.setting.crash_chance = chance.choice([2.0, 8.0]), 0.0
        for each in self.nodes.values():
            each.old = False

    @property
    def counts(self) -> dict[str, int]:
        return self.checker.counts

    def run(self) -> None:
        """Raises Violation."""
        runtime = self.runtime
        with surroundings(self):
            for each in self.nodes.values():
                runtime.push(0.0, IO, each.start)
            self.ttl_users.begin()
            runtime.push(5.0, IO, self.nemesis.turn)
            runtime.push(5.0, IO, self.operator.turn)
            runtime.push(self._random.uniform(10, SECONDS), IO, self._begin_backup)
            runtime.run(SECONDS)
            calm_down(self)
            runtime.run(runtime.now + 2 * max(TTLS_SECONDS))

    def _begin_backup(self) -> None:
        if (leader := self.leader()) is not None:
            leader.process.spawn(partial(self._save_and_restore, leader.server))

    async def _save_and_restore(self, server: ConsensusServer) -> None:
        """Takes the state through the records of an archive, and restores it a while later."""
        consensus = server.consensus
        store, reader, rows = consensus.store, StateReader(), defaultdict[int, list[Any]](list)
        if (lifetimes := self.ttl_users.lifetimes(store)) is None:
            return
        for kind, row in (*reader.feed(b"".join(write_state(store.freeze(), store.state_index))), *reader.end()):
            rows[kind].append(row)
        await sleep(self._random.uniform(0, 10))
        pieces = [(kind, piece) for kind in rows for piece in encode_rows(rows[kind])]
        self.ttl_users.expect_restore("backup", lifetimes)
        self.log(None, "restore")
        try:
            for number, (kind, piece) in enumerate(pieces):
                await consensus.write(RestorePiece("backup", number, kind, piece))
            # The write gets its reading before the restore is applied, but follows the restore in the log.
            end = consensus.write(RestoreEnd("backup", len(pieces), reader.index, reader.key_index))
            await asyncio.gather(end, self.ttl_users.write(server))
        except PyconsulError as error:
            self.checker.count(f"restore failed: {type(error).__name__}")


def run_seed(seed: int) -> TtlSimulation:
    """Raises Violation with the command that replays it."""
    cluster = TtlSimulation(seed)
    try:
        cluster.run()
    except Exception as error:
        again = f"python -m tests.sim.ttl_cluster {seed}"
        raise Violation(f"{type(error).__name__}: {error}\nreplay with: {again}") from error
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    cluster = TtlSimulation(parser.parse_args().seed, story=True)
    try:
        cluster.run()
    finally:
        print("\n".join(cluster.story or []))
        print(", ".join(f"{what}: {count}" for what, count in sorted(cluster.counts.items())))


if __name__ == "__main__":
    main()
