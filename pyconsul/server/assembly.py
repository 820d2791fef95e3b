"""Creates the parts of a consensus server, each after those that it depends on.

Each dependency that points back has one named interface. ``RaftLoop`` reports to the finished server, which is its
``RaftListener``, and to the snapshotter. And gossip, which can only start after the server, reaches the parts through
one ``GossipView``.
"""

import logging
from collections.abc import Callable
from functools import partial

from pyconsul.server.capacity.capacity_warnings import CapacityWarnings, measure_capacity
from pyconsul.server.capacity.disk_limits import DiskLimits
from pyconsul.server.capacity.quota import Quota
from pyconsul.server.config import ServerConfig
from pyconsul.server.connect.ca import CertificateAuthority
from pyconsul.server.connect.ca_rpc import ForwardingCa
from pyconsul.server.consensus import Consensus
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health.own_health import ServerHealth
from pyconsul.server.health.peer_health import PeerHealth
from pyconsul.server.leadership.duties import LeaderDuties
from pyconsul.server.lifecycle.admission import Admission
from pyconsul.server.lifecycle.bootstrapper import Bootstrapper
from pyconsul.server.lifecycle.needless_recovery import find_quorum
from pyconsul.server.lifecycle.outside_leaders import OutsideLeaders
from pyconsul.server.lifecycle.outsider_probe import OutsiderProbe
from pyconsul.server.lifecycle.recovery_watch import RecoveryWatch
from pyconsul.server.membership import GossipView
from pyconsul.server.operators import Operators
from pyconsul.server.peer_rpc.connections import Connections
from pyconsul.server.peer_rpc.consensus_rpc import ConsensusHandlers
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.replication.sick_leader import SickLeader
from pyconsul.server.replication.snapshotter import Snapshotter
from pyconsul.server.replication.startup import open_stored
from pyconsul.server.secondary.ca import SecondaryCa
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.replication import SecondaryReplication
from pyconsul.server.verification.dispute import Dispute
from pyconsul.server.verification.repair import Repair
from pyconsul.server.verification.verifier import Verifier
from pyconsul.state.own_data import keeps_own_data
from pyconsul.storage.quarantine import QuarantineFiles
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system.clock import Clock, Random
from pyconsul.system.tasks import Tasks
from pyconsul.telemetry.metrics import Metrics


async def open_consensus_server(
    config: ServerConfig, connections: Connections, clock: Clock, random: Random, logger: logging.Logger,
    on_fatal: Callable[[BaseException], None], metrics: Metrics, *, primary: Primary | None,
) -> ConsensusServer:  # fmt: skip
    """Loads a server's data from disk, and returns the server, ready to be started.

    ``on_fatal(error)`` is called when the server cannot go on, because its data cannot be written, read or trusted.
    ``primary`` is the primary datacenter, if another datacenter is configured as such.

    Raises StorageError, LockedError, CorruptionError, SupersededError, or ConfigError (for ``peers.json``).
    """
    pool, raft_logger = connections.pool, logger.getChild("raft")

    # The replicated log.
    storage, machine, core, applier, restore_seconds = await open_stored(
        config, clock, random, raft_logger, partial(find_quorum, connections)
    )
    raft = RaftLoop(
        core, machine, storage, connections.raft_transport, clock, raft_logger, config.tick_seconds, applier, metrics
    )
    raft.times.restore_seconds = restore_seconds
    snapshots = Snapshotter(raft, storage, raft_logger, clock)
    tasks = Tasks(raft.fail)
    gossip = GossipView(lambda: core.configuration)

    # Reads and writes.
    health = ServerHealth(raft, clock, raft_logger)
    quota = Quota(config, raft, DiskLimits(raft, snapshots.space, pool, tasks, logger))
    consensus = Consensus(config, raft, health, quota, pool, gossip.describe, clock, random, logger)

    # The rules for which cluster a server belongs to (docs/design/server-life.md).
    bootstrap = Bootstrapper(config, raft, pool, gossip.membership, tasks, logger)
    probe = OutsiderProbe(config, consensus, clock, logger)
    outside_leaders = OutsideLeaders(raft, probe, gossip.servers_by_id, tasks)
    admission = Admission(consensus, probe, gossip.servers_by_id, clock)

    # The leader's duties.
    ca = _create_ca(config, consensus, primary, clock, logger.getChild("connect"))
    replication = _create_replication(config, consensus, primary, clock, logger.getChild("replication"))
    duties = LeaderDuties(config, consensus, ca, replication, admission, gossip.membership, clock, tasks, logger)

    # The watch over this server and the others.
    peers = duties.peer_health
    sick_leader = SickLeader(
        raft, health, peers, lambda: consensus.expiry.restarted_until, config.data_dir, clock, tasks, raft_logger
    )
    recovery_watch = RecoveryWatch(config.node_name, raft, connections, gossip.servers, peers.summary, clock, logger)
    try:
        verifier = await _open_verifier(
            config, consensus, storage, snapshots, peers, clock, tasks, logger.getChild("verification")
        )
    except BaseException:
        storage.close()  # A program that embeds the server may try again.
        raise
    capacity = partial(measure_capacity, raft, storage, snapshots, quota)
    warnings = CapacityWarnings(capacity, lambda: raft.is_leader, clock.monotonic)

    # The requests of operators and of other servers.
    operators = Operators(consensus, duties, verifier, warnings, gossip, config.data_dir, clock)
    forwarding_ca = ForwardingCa(consensus, ca)
    for part in (ConsensusHandlers(consensus), operators, verifier, forwarding_ca, peers, quota, recovery_watch):
        part.register(connections.rpc)

    server = ConsensusServer(
        config=config, metrics=metrics, connections=connections, storage=storage, raft=raft, snapshots=snapshots,
        gossip=gossip, health=health, quota=quota, consensus=consensus, bootstrap=bootstrap,
        outside_leaders=outside_leaders, duties=duties, sick_leader=sick_leader, recovery_watch=recovery_watch,
        verifier=verifier, warnings=warnings, operators=operators, ca=forwarding_ca, clock=clock, tasks=tasks,
        logger=logger, on_fatal=on_fatal,
    )  # fmt: skip
    raft.attach(server, snapshots)
    return server


def _create_ca(
    config: ServerConfig, consensus: Consensus, primary: Primary | None, clock: Clock, logger: logging.Logger
) -> CertificateAuthority:
    arguments = consensus, clock, logger, config.datacenter, config.ca_config or {}
    if primary is None:
        return CertificateAuthority(*arguments)
    return SecondaryCa(*arguments, primary, lambda: not keeps_own_data(config, consensus.store))


def _create_replication(
    config: ServerConfig, consensus: Consensus, primary: Primary | None, clock: Clock, logger: logging.Logger
) -> SecondaryReplication | None:
    if primary is None:
        return None
    has_acls = config.initial_management is not None
    return SecondaryReplication(primary, consensus, clock, logger, acls=has_acls, tokens=config.replicates_tokens)


async def _open_verifier(
    config: ServerConfig, consensus: Consensus, storage: RaftStorage, snapshots: Snapshotter, peers: PeerHealth,
    clock: Clock, tasks: Tasks, logger: logging.Logger,
) -> Verifier:  # fmt: skip
    """Creates the verifier, and resumes a dispute or a quarantine that was in force before the restart."""
    files, pool = QuarantineFiles(storage.path, storage.files), consensus.pool
    dispute = Dispute(files, pool, logger)
    await dispute.open(config.node_id, config.node_name)
    repair = Repair(consensus.raft, snapshots, files, dispute, pool, peers.healthy_voters, clock, tasks, logger)
    await repair.open()
    return Verifier(consensus, repair, dispute, peers.is_in_service, clock, logger)
