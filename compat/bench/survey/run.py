"""The CPU time of one operation, for about a hundred operations on much data: reads after a change, blocking queries,
DNS, transactions, sessions, ACLs, an agent's own services, intentions, and commands.

Each program runs its own agents, and they take turns. What an idle agent uses is subtracted. A ratio is the peer's time
divided by pyconsul's, so above 1, pyconsul is ahead. Runs at two scales show whether a cost grows faster than the data.
"""

import argparse
import http.client
import statistics
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from compat.bench.peers import Peer, PeerMaker, Pyconsul, peer_makers
from compat.bench.results import Results, Table
from compat.bench.survey.acl import AccessControl
from compat.bench.survey.agent import OwnServices
from compat.bench.survey.catalog import LargeCatalog
from compat.bench.survey.keys import Keys
from compat.bench.survey.mesh import Mesh
from compat.bench.survey.meter import Meter, meters_of
from compat.bench.survey.service import LargeService, LargeServiceAtClient
from compat.bench.survey.sessions import Sessions
from compat.bench.survey.start import Start
from compat.bench.survey.subject import Row, Subject

SUBJECTS: tuple[type[Subject], ...] = (
    LargeService, LargeServiceAtClient, LargeCatalog, Keys, Sessions, AccessControl, OwnServices, Mesh, Start
)  # fmt: skip
AGENTS_MAX = 2
BEHIND = 0.7
"""A lower ratio is more than noise."""
FAILURES = (OSError, RuntimeError, http.client.HTTPException, subprocess.SubprocessError)


def title_of(subject: Subject, row: Row) -> str:
    return f"{subject.name}: {row.title}"


def milliseconds_of(meters: Sequence[Meter], rows: Sequence[Row], tiny: bool) -> list[float]:
    """Returns each program's CPU time for one operation. ``rows`` has the same row once for each program."""
    pairs = [(meter, row._replace(times=1) if tiny else row) for meter, row in zip(meters, rows, strict=True)]
    for meter, row in pairs if rows[0].warms_up and not tiny else ():
        meter.warm_up(row)
    turns = [[meter.turn(row) for meter, row in pairs] for _ in range(1 if tiny else rows[0].turns)]
    return [
        1000 * max(0.0, sum(cost.seconds for cost in costs)) / sum(cost.operations for cost in costs)
        for costs in zip(*turns, strict=True)
    ]


def ratio_columns(names: Sequence[str]) -> list[str]:
    """Returns a column for each program but the first, which is pyconsul."""
    return [f"ratio to {name}" for name in names[1:]]


def record(table: Table, title: str, milliseconds: dict[str, float]) -> None:
    """A cost that vanishes in the idle time gives no ratio."""
    for name, cost in milliseconds.items():
        table.add(title, name, cost, "ms")
    ours, *theirs = milliseconds.values()
    for column, cost in zip(ratio_columns(list(milliseconds)), theirs, strict=True):
        if ours and cost:
            table.add(title, column, cost / ours)


def summary_of(table: Table, column: str) -> str:
    ratios = [cells[column].median for cells in table.rows.values() if column in cells]
    if not ratios:
        return f"No row has a {column}."
    return (
        f"The {column}, in {len(ratios)} rows: median {statistics.median(ratios):.2f}, geometric mean "
        f"{statistics.geometric_mean(ratios):.2f}, {sum(ratio < BEHIND for ratio in ratios)} below {BEHIND}."
    )


def survey(subjects: dict[str, Subject], only: str, tiny: bool, table: Table, failures: list[str]) -> None:
    """Measures the chosen rows of one subject, which is given once for each program."""
    ours = subjects["pyconsul"]
    with ExitStack() as stack:
        for subject in subjects.values():
            stack.enter_context(subject.running())
        meters = meters_of(list(subjects.values()), tiny)
        for rows in zip(*(subject.rows() for subject in subjects.values()), strict=True):
            if only not in (title := title_of(ours, rows[0])):
                continue
            try:
                record(table, title, dict(zip(subjects, milliseconds_of(meters, rows, tiny), strict=True)))
            except FAILURES as error:
                failures.append(f"{title}: {error!r}")
                for subject in subjects.values():
                    subject.connection.close()  # It may be in the middle of a request.


def subjects_of(kind: type[Subject], makers: dict[str, PeerMaker], root: Path, scale: float) -> dict[str, Subject]:
    subjects = {}
    for number, (name, make) in enumerate(makers.items()):
        peer = make(root / name)
        assert isinstance(peer, Pyconsul)
        peer.skip_addresses(number * AGENTS_MAX)
        subjects[name] = kind(peer, scale)
    return subjects


def titles_of(kind: type[Subject]) -> list[str]:
    subject = kind(Pyconsul(Path()), 1.0)
    return [title_of(subject, row) for row in subject.rows()]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    others = "consul=PATH, or another build of pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the amount of data")
    parser.add_argument("--only", default="", metavar="TEXT", help="the rows that have it in their title")
    parser.add_argument("--tiny", action="store_true", help="each action only once")
    parser.add_argument("--first-address", default="", help="of the servers (default: any in 127.64.0.0/10)")
    parser.epilog = "subjects:\n" + "\n".join(f"  {kind.name}: {kind.__doc__}" for kind in SUBJECTS)


def run(arguments: argparse.Namespace, results: Results) -> None:
    Peer.first_address = arguments.first_address
    makers = {name: make for name, make in peer_makers(arguments.peer).items() if name != "etcd"}
    kinds = [kind for kind in SUBJECTS if any(arguments.only in title for title in titles_of(kind))]
    if not kinds:
        titles = "\n".join(title for kind in SUBJECTS for title in titles_of(kind))
        raise SystemExit(f"--only {arguments.only}: the rows are\n{titles}")
    table = results.table(f"CPU time of one operation, at scale {arguments.scale:g}")
    for kind in kinds:
        with tempfile.TemporaryDirectory() as root:
            subjects = subjects_of(kind, makers, Path(root), arguments.scale)
            try:
                survey(subjects, arguments.only, arguments.tiny, table, results.failures)
            except FAILURES as error:
                results.failures.append(f"the set-up of {kind.name}: {error!r}")
    table.notes += [summary_of(table, column) for column in ratio_columns(list(makers))]
