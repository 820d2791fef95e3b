"""A cluster in which the state of a server can be made to differ."""

import msgspec

from pyconsul.config.sections import RaftVerification
from pyconsul.config.setting import default
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm.commands import KVSet
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

NO_REPAIR = default(RaftVerification, repair=False)


async def start_with_key(cluster: Cluster) -> tuple[ConsensusServer, ConsensusServer, ConsensusServer]:
    """The leader and two followers, all with the key ``k``."""
    leader = await cluster.start_voters()
    await leader.consensus.write(KVSet(b"k", b"right"))
    await until(lambda: all(value(each) == b"right" for each in cluster.running), "the key")
    one, other = (each for each in cluster.running if each is not leader)
    return leader, one, other


def value(server: ConsensusServer, key: bytes = b"k") -> bytes | None:
    entry = server.consensus.store.kv.get(key)
    return entry.value if entry is not None else None


def corrupt(server: ConsensusServer, wrong: bytes = b"wrong") -> None:
    msgspec.structs.force_setattr(server.consensus.store.kv.get(b"k"), "value", wrong)


async def repaired(server: ConsensusServer) -> None:
    await until(lambda: server.verifier.repair.count == 1, "the repair")
