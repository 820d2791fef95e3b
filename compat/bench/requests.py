"""Measures pyconsul beside etcd in turn, ABAB. ``--peer`` adds Consul or another build.

Needs ``wrk`` and ``dnsperf``, and ``etcd`` for the comparison with it.
"""

import argparse
import shutil
import sys
import tempfile
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing
from itertools import zip_longest
from pathlib import Path

from compat.bench.peers import Peer, PeerMaker, peer_makers, require
from compat.bench.results import Results, Table
from compat.bench.rows import GROUPS, ROWS, Row, folder_of
from compat.bench.settings import Settings, Values

SERVERS_MAX = 3
DETAILS = [group for group in GROUPS if group != "overview"]
"""The overview repeats some of their rows."""
_SCALE = {"µs": 1e6, "ms": 1e3, "MB": 1e-6}


def measure(
    groups: list[str], makers: dict[str, PeerMaker], rounds: int, settings: Settings, root: Path, table: Table
) -> None:
    """Every group by every peer in turn, so that what disturbs the machine disturbs all of them."""
    for group in groups:
        for round_ in range(rounds):
            print(f"{group}: round {round_ + 1} of {rounds}", file=sys.stderr, flush=True)
            peers = {name: make(folder_of(root, group, name, round_)) for name, make in makers.items()}
            for name, values in _in_turn(group, peers, settings):
                for row in (each for each in ROWS if each.name in values):
                    table.add(full_title(row), name, values[row.name] * _SCALE.get(row.unit, 1.0), row.unit)


def full_title(row: Row) -> str:
    """A title that begins with an ellipsis continues the last one without."""
    last = [each.title for each in ROWS[: ROWS.index(row) + 1] if not each.title.startswith("…")][-1]
    return row.title.replace("…", f"{last};")


def _in_turn(group: str, peers: dict[str, Peer], settings: Settings) -> Iterator[tuple[str, Values]]:
    """What each peer measures in each of its turns. Most groups have one; else the peers run side by side."""

    def turns(name: str, peer: Peer) -> Generator[Values]:
        try:
            found = GROUPS[group](peer, settings)
            yield from [found] if isinstance(found, dict) else found
        except RuntimeError as error:
            if name == "pyconsul":
                raise
            print(f"{group}, {name}: {error}", file=sys.stderr, flush=True)  # e.g. older than what is measured
        shutil.rmtree(peer.folder, ignore_errors=True)

    for place, peer in enumerate(peers.values()):
        peer.skip_addresses(place * SERVERS_MAX)
    with ExitStack() as ends:
        all_turns = [ends.enter_context(closing(turns(name, peer))) for name, peer in peers.items()]
        for found in zip_longest(*all_turns):
            yield from ((name, values) for name, values in zip(peers, found, strict=True) if values)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4, help="of each load")
    parser.add_argument("--groups", default=",".join(DETAILS), help="of " + ", ".join(GROUPS))
    parser.add_argument("--peers", default="pyconsul,etcd")
    others = "consul; release, to measure the cost of a change; or a pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--tiny", action="store_true")
    parser.add_argument("--first-address", default="", help="of the servers (default: any in 127.64.0.0/10)")
    parser.add_argument("--folder", type=Path, help="where the servers keep their data (default: a temporary folder)")


def run(arguments: argparse.Namespace, results: Results) -> None:
    Peer.first_address = arguments.first_address
    wanted = [*arguments.peers.split(","), *(text.partition("=")[0] for text in arguments.peer)]
    makers = {name: make for name, make in peer_makers(arguments.peer).items() if name in wanted}
    require(wrk="wrk", dnsperf="dnsperf", **({"etcd": "etcd-server"} if "etcd" in makers else {}))
    with tempfile.TemporaryDirectory(dir=arguments.folder) as root:
        settings = Settings(arguments.tiny, arguments.seconds)
        measure(arguments.groups.split(","), makers, arguments.rounds, settings, Path(root), results.table("work"))
