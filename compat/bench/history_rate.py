"""Shows writes per second of one server with and without the history of keys, in turns. Needs ``wrk``.

``--keys``: so many are written in turn; with more than there are writes, each one is new. One row for each number: the
medians of both rates, and of their difference in a round, with its quartiles.
"""

import argparse
import tempfile
from pathlib import Path

from compat.bench import load
from compat.bench.peers import PeerProcess, Pyconsul
from compat.bench.results import Results

CONNECTIONS = 64


class Forgetful(Pyconsul):
    def commands(self, count: int) -> list[list[str]]:
        return [[*command, "-hcl=key_history { enabled = false }"] for command in super().commands(count)]


def rate(peer: Pyconsul, server: PeerProcess, keys: int, seconds: int) -> float:
    """Each call writes keys of its own if they are too many to come again."""
    script = load.PUT_SCRIPT.format(path=peer.key_path("bench/"), keys=keys, prefix="", headers="")
    script = script.replace("local n = 0", "local n = (os.time() % 1000) * 1000000")
    found = load.http_rate(server, "/", CONNECTIONS, seconds, script)
    if found.errors or not found.requests:
        raise RuntimeError(f"writes failed; log: {server.log.read_text()}")
    return found.per_second


def measure(folder: Path, keys: int, rounds: int, seconds: int) -> list[tuple[float, float]]:
    """The rates without and with the history, of each round."""
    forgetful, usual = Forgetful(folder / "without"), Pyconsul(folder / "with")
    with forgetful.running(1) as (without,), usual.running(1) as (with_history,):
        pairs = [(forgetful, without), (usual, with_history)]
        found = []
        for turn in range(rounds + 1):
            rates = {server: rate(peer, server, keys, seconds) for peer, server in pairs[:: -1 if turn % 2 else 1]}
            found.append((rates[without], rates[with_history]))
        if [server.request("GET", "/v1/history/ready")[0] for _, server in pairs] != [404, 200]:
            raise RuntimeError("not just one of the servers has kept a history")
    return found[1:]  # at first, all changes are kept


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--keys", default="500,1000000000")


def run(arguments: argparse.Namespace, results: Results) -> None:
    table = results.table("keys")
    for keys in map(int, arguments.keys.split(",")):
        with tempfile.TemporaryDirectory() as folder:
            found = measure(Path(folder), keys, arguments.rounds, arguments.seconds)
        for without, with_history in found:
            table.add(f"{keys:,}", "without", without, "/s")
            table.add(f"{keys:,}", "with", with_history, "/s")
        changes = sorted(100 * (second / first - 1) for first, second in found)
        for column, quarter in (("difference", 2), ("lower quartile", 1), ("upper quartile", 3)):
            table.add(f"{keys:,}", column, changes[len(changes) * quarter // 4], "%")
