"""A plugin for pytest: ``--outcomes=FILE`` records which tests ran and which were skipped, for ``completeness.py``.

It also has the seconds that each test took, by which to keep the gate within its time.
A file beside it, with the suffix ``.failures``, gets the first and last lines of each failure's message.
"""

import json
from collections import defaultdict
from pathlib import Path

import pytest


class _Recorder:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._ran: set[str] = set()
        self._skipped: dict[str, str] = {}
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:
            self._note_skip(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid] += report.duration
        # Only the marker is strict. A call of pytest.xfail can end a test before it has tried anything, like a skip.
        has_failed_as_expected = report.when == "call" and hasattr(report, "wasxfail") and "xfail" in report.keywords
        if report.skipped and not has_failed_as_expected:
            self._note_skip(report)
        elif report.when == "call" or report.failed:  # after a failure, the stage passes only if a retry does
            self._ran.add(report.nodeid)
        if report.failed:
            self._note_failure(report)

    def _note_failure(self, report: pytest.TestReport) -> None:
        report_lines = [line[:400] for line in report.longreprtext.splitlines()]
        # In a traceback, pytest marks the lines of the message with "E". A report without one is only the message.
        lines = [line for line in report_lines if line.startswith("E ")] or report_lines
        del lines[6:-14]
        with self._path.with_suffix(".failures").open("a", encoding="utf-8", errors="replace") as file:
            print(f"{report.nodeid} ({report.when})", *lines, sep="\n", file=file)

    def _note_skip(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        message = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.wasxfail
        self._skipped[report.nodeid] = message.removeprefix("Skipped: ").removeprefix("reason: ")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        markers = {item.nodeid: [marker.name for marker in item.iter_markers()] for item in session.items}
        record = {"collected": markers, "ran": sorted(self._ran), "skipped": self._skipped, "seconds": self._seconds}
        self._path.write_text(json.dumps(record))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--outcomes", metavar="FILE", help="write which tests ran and which were skipped, as JSON")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):  # a worker's reports go to the controller
        config.pluginmanager.register(_Recorder(Path(config.option.outcomes)))
