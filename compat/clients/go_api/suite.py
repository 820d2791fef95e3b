"""Runs the official client's own tests, each in a process of its own, with pyconsul found on PATH as ``consul``.

The published module lacks the certificates that some of them read from ``../test``: they are made here.
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from compat import downloads

AT_ONCE = 3
"""So many tests run together. With more, agents on two slow cores miss the two seconds that they have to start."""
TEST_S = 120.0
PYCONSUL = Path(sys.executable).with_name("pyconsul")
CERTIFICATES = {
    "ca_path/ca.crt": "consul-agent-ca.pem",
    "client_certs/rootca.crt": "consul-agent-ca.pem",
    "client_certs/server.crt": "dc1-server-consul-0.pem",
    "client_certs/server.key": "dc1-server-consul-0-key.pem",
    "client_certs/client.crt": "dc1-client-consul-0.pem",
    "client_certs/client.key": "dc1-client-consul-0-key.pem",
    "hostname/CertAuth.crt": "consul-agent-ca.pem",
    "hostname/Alice.crt": "dc1-client-consul-0.pem",
    "hostname/Alice.key": "dc1-client-consul-0-key.pem",
}
"""Where the tests look for them: what ``pyconsul tls`` calls them."""


@dataclass(frozen=True)
class GoTest:
    """One test of one package."""

    binary: Path
    name: str


@dataclass(frozen=True)
class Outcome:
    """What it came to; ``output`` has the agents' logs, too."""

    passed: bool
    output: str

    @property
    def unlucky(self) -> bool:
        """The tests give an agent two seconds to start, too few on a busy machine, and seek free ports by chance."""
        return not self.passed and ("api unavailable" in self.output or "cannot allocate port block" in self.output)


@dataclass(frozen=True)
class Suite:
    """All tests, and what they find around them."""

    tests: list[GoTest]
    folder: Path
    environment: dict[str, str]

    def run(self, tests: Iterable[GoTest], at_once: int = AT_ONCE) -> dict[str, Outcome]:
        """The outcomes by name."""
        tests = list(tests)
        with ThreadPoolExecutor(at_once) as pool:
            return {test.name: outcome for test, outcome in zip(tests, pool.map(self._run_one, tests), strict=True)}

    def _run_one(self, test: GoTest) -> Outcome:
        command = [str(test.binary), "-test.v", "-test.run", f"^{test.name}$", "-test.timeout", f"{TEST_S:.0f}s"]
        process = subprocess.Popen(
            command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, errors="replace", process_group=0,
        )  # fmt: skip
        try:
            output, _ = process.communicate(timeout=TEST_S + 30)
        except subprocess.TimeoutExpired:
            output = f"{test.name} did not end"
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # agents that it left running, too
            process.wait()
        return Outcome(process.returncode == 0 and f"--- PASS: {test.name} " in output, output)


def suite(folder: Path) -> Suite:
    """Set up in an empty folder; skips when the module cannot be had."""
    binaries = downloads.go_client_tests()
    tests = [GoTest(each, name) for each in binaries for name in _output([each, "-test.list", "."], folder).split()]
    programs, workplace = folder / "bin", folder / "api"
    programs.mkdir()
    workplace.mkdir()
    (programs / "consul").symlink_to(PYCONSUL)
    _make_certificates(folder / "test")
    # The tests give an agent two seconds to answer, so it must not compile its sources each time.
    left_out = ("CONSUL_", "PYTHONDONTWRITEBYTECODE")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(left_out)}
    return Suite(tests, workplace, {**kept, "PATH": f"{programs}:{kept['PATH']}", "TMPDIR": str(folder)})


def _make_certificates(folder: Path) -> None:
    """For a server named ``consul.test`` and a client, under the names that the tests expect."""
    folder.mkdir()
    server = ["-server", "-additional-dnsname", "consul.test"]
    for arguments in (["ca", "create"], ["cert", "create", *server], ["cert", "create", "-client"]):
        _output([PYCONSUL, "tls", *arguments], folder)
    for expected, made in CERTIFICATES.items():
        (folder / expected).parent.mkdir(exist_ok=True)
        shutil.copy(folder / made, folder / expected)


def _output(command: list[str | Path], folder: Path) -> str:
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout
