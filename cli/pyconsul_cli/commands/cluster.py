"""The ``pyconsul cluster up`` command, which runs a cluster of servers on one host.

The servers are child processes. Each has its own loopback address (127.0.0.1, 127.0.0.2 and so on), so all can use
Consul's default ports.
"""

import os
import signal
import subprocess
import time
from contextlib import suppress
lazy import socket
lazy from collections.abc import Callable
lazy from pathlib import Path
lazy from types import FrameType

from pyconsul.client.http.client import Client
from pyconsul.client.http.environment import resolve
from pyconsul.client.http.errors import ClientError
from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import BOOL, DURATION, INT, STRING, Flag
from pyconsul.system.oserrors import errno_text
from pyconsul_cli.child_process import die_with_parent
from pyconsul_cli.command import CliCommand, CommandError, Context
from pyconsul_cli.own_program import own_program
lazy from pyconsul.system.loopback import missing_advice
lazy from pyconsul_cli.commands.secure import token_text
lazy from pyconsul_cli.main import main
lazy from pyconsul_cli.secured import CLUSTER, SecuredFolder
lazy from pyconsul_cli.secured_files import CONFIG_FOLDER

SIZE_DEFAULT, SIZE_MAX = 3, 100
PORTS = {"server RPC": 8300, "LAN gossip": 8301, "WAN gossip": 8302, "HTTP": 8500, "HTTPS": 8501, "DNS": 8600}
SECURED = "secured"
"""The subfolder for the output of ``pyconsul secure``."""
KEYRINGS = "node*/serf/local.keyring"
"""The glob pattern for the agents' gossip keyrings, which exist only if the cluster is secured."""
POLL_SECONDS = 0.1
STOP_SECONDS = 15.0
"""How long an agent may take to stop after SIGTERM before SIGKILL."""
LAST_LINES = 15


class ClusterStopped(Exception):
    """The exception that shuts the cluster down after SIGINT, SIGTERM or SIGHUP."""


class StopSignal:
    """A signal handler that raises ClusterStopped, but only after ``arm`` has been called.

    Until then it only records the signal, because an exception while an agent is being spawned would leak that process.
    """

    def __init__(self) -> None:
        self.armed = False
        self.pending = False

    def __call__(self, number: int, frame: FrameType | None) -> None:
        self.pending = True
        if self.armed:
            raise ClusterStopped

    def arm(self) -> None:
        """Lets signals raise ClusterStopped from here on, and raises it at once if a signal has already arrived."""
        self.armed = True
        if self.pending:
            raise ClusterStopped


class ClusterAgent:
    """One agent of the cluster."""

    def __init__(self, number: int, directory: str) -> None:
        self.name = f"node{number}"
        self.address = f"127.0.0.{number}"
        self.data_dir = os.path.join(directory, self.name)
        self.log_path = os.path.join(directory, f"{self.name}.log")
        self.process: subprocess.Popen[bytes] | None = None
        self.url = f"http://{self.address}:{PORTS['HTTP']}"
        self.environ = {"CONSUL_HTTP_ADDR": self.url}
        """The environment variables that point commands at this agent."""
        self.configuration = ""
        """In a secured cluster, the agent's working directory and configuration folder."""

    def secure(self, folder: SecuredFolder) -> None:
        self.url = folder.url(self.name)
        self.environ = folder.environ(self.name)
        self.configuration = str(folder.path / self.name / CONFIG_FOLDER)

    def client(self) -> Client:
        return Client(resolve(self.environ, {}))

    def _flags(self, expect: int, first: ClusterAgent, datacenter: str) -> list[str]:
        if self.configuration:
            return ["-config-dir=.", "-retry-interval=1s"]
        flags = [
            "-server", f"-bootstrap-expect={expect}", f"-node={self.name}", f"-bind={self.address}",
            f"-client={self.address}", f"-datacenter={datacenter}", "-ui",
        ]  # fmt: skip
        return flags if first is self else [*flags, f"-retry-join={first.address}", "-retry-interval=1s"]

    def start(self, expect: int, first: ClusterAgent, datacenter: str) -> None:
        """Starts the agent as a child process. Raises CommandError if the process or its log cannot be created."""
        words = [*own_program(), "agent", f"-data-dir={self.data_dir}"]
        words += self._flags(expect, first, datacenter)
        try:
            with open(self.log_path, "wb") as log:
                # A new process session keeps the terminal's Ctrl-C from reaching the agents, so this program stops them
                # itself. On Linux, die_with_parent ends them if this program is killed.
                self.process = subprocess.Popen(
                    words,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                    preexec_fn=die_with_parent(),
                    cwd=self.configuration or None,
                )
        except OSError as error:
            raise CommandError(f"Error starting {self.name}: {error}") from error

    @property
    def ended(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def last_lines(self) -> str:
        with open(self.log_path, encoding="utf-8", errors="replace") as log:
            lines = log.read().splitlines()[-LAST_LINES:]
        return "\n".join(f"    {line}" for line in lines) if lines else "    (the log is empty)"


def run(context: Context) -> int:
    size = context.flags.integer("n")
    if not 1 <= size <= SIZE_MAX:
        raise CommandError(f"-n must be from 1 to {SIZE_MAX}, not {size}")
    context.no_arguments()
    directory = os.path.abspath(context.flags.string("dir"))
    nodes = [ClusterAgent(number, directory) for number in range(1, size + 1)]
    try:
        os.makedirs(directory, mode=0o700, exist_ok=True)
    except OSError as error:
        raise CommandError(f"Error creating {directory}: {errno_text(error)}") from error
    secure = _is_secure(context, nodes, directory)
    unused = "HTTP" if secure else "HTTPS"
    _check_addresses(nodes)
    for node in nodes:
        _check_ports(node, {purpose: port for purpose, port in PORTS.items() if purpose != unused})
    if secure:
        _secure(context, nodes, directory)
    stop = StopSignal()
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # Under nohup, SIGHUP must stay ignored.
        numbers.append(signal.SIGHUP)
    before = {number: signal.signal(number, stop) for number in numbers}
    try:
        return _run_cluster(context, nodes, stop)
    except ClusterStopped:
        return 0
    finally:
        for number in before:
            signal.signal(number, signal.SIG_IGN)
        _stop_all(context, nodes)
        for number, handler in before.items():
            signal.signal(number, handler)


def _is_secure(context: Context, nodes: list[ClusterAgent], directory: str) -> bool:
    """Returns whether to run with TLS and ACLs: if -secure is given, or was given earlier for this directory.

    Raises CommandError rather than start a secured cluster without its security.
    """
    if context.flags.boolean("secure"):
        return True
    path = Path(directory, SECURED)
    folder = SecuredFolder.open(path) if (path / CLUSTER).exists() else None
    is_ours = folder is not None and folder.cluster.hosts.get(nodes[0].name) == nodes[0].address
    if not is_ours and not any(Path(directory).glob(KEYRINGS)):
        return False
    refusal = f"{directory} holds a secured cluster, which is not served without TLS and tokens."
    if not is_ours:
        raise CommandError(f"{refusal} Put {path} back, or name another -dir")
    if "secure" in context.flags.given:
        raise CommandError(f"{refusal} Leave out -secure=false, or name another -dir")
    context.out("==> This cluster was started with -secure before, and stays secured")
    return True


def _secure(context: Context, nodes: list[ClusterAgent], directory: str) -> None:
    """Sets the agents up with certificates, keys and tokens, reusing the files of an earlier start.

    Missing files are generated. Raises CommandError if the files cannot be read or written.
    """
    path = Path(directory, SECURED)
    hosts = {node.name: node.address for node in nodes}
    there = SecuredFolder.open(path)
    folder = there or SecuredFolder.new(path, context.flags.string("datacenter"), hosts)
    folder.cluster.hosts.update(hosts)
    folder.write()
    for node in nodes:
        node.secure(folder)
    if there is None:
        if os.path.isdir(nodes[0].data_dir):
            context.out("==> This cluster keeps its data, and is secured from now on")
        context.out(f"{token_text(folder)}\n")


def _check_addresses(nodes: list[ClusterAgent]) -> None:
    if advice := missing_advice(node.address for node in nodes):
        raise CommandError(f"Error starting the cluster: each agent needs an address of its own. {advice}")


def _check_ports(node: ClusterAgent, ports: dict[str, int]) -> None:
    for purpose, port in ports.items():
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((node.address, port))
            except OSError as error:
                reason = f"{node.address}:{port} ({purpose}) cannot be used: {errno_text(error)}"
                advice = "Stop what listens there (another agent or cluster?) and try again."
                raise CommandError(f"Error starting {node.name}: {reason}. {advice}") from error


def _run_cluster(context: Context, nodes: list[ClusterAgent], stop: StopSignal) -> int:
    first = nodes[0]
    context.out(f"==> Starting {len(nodes)} {'agent' if len(nodes) == 1 else 'agents'}")
    for node in nodes:
        node.start(len(nodes), first, context.flags.string("datacenter"))
        context.out(f"    {node.name}: {node.address}, data in {node.data_dir}, log in {node.log_path}")
    stop.arm()
    deadline = time.monotonic() + context.flags.integer("timeout") / SECOND
    _wait(context, nodes, "a leader", deadline, lambda: all(_leader(node) for node in nodes))
    _wait(context, nodes, "all members", deadline, lambda: all(_alive(node) >= len(nodes) for node in nodes))
    _print_summary(context, nodes)
    while True:
        for node in nodes:
            if node.ended:
                context.err(f"==> {node.name} has ended; the others go on. Its last log lines:\n{node.last_lines()}")
                nodes.remove(node)
                break
        if not nodes:
            raise CommandError("==> All agents have ended")
        time.sleep(POLL_SECONDS)


def _leader(node: ClusterAgent) -> bool:
    client = node.client()
    try:
        return client.get("/v1/status/leader").json() not in ("", None)
    except ClientError:
        return False
    finally:
        client.close()


def _alive(node: ClusterAgent) -> int:
    client = node.client()
    try:
        return sum(1 for member in client.get("/v1/agent/members").json_objects() if member.get("Status") == 1)
    except ClientError:
        return 0
    finally:
        client.close()


def _wait(context: Context, nodes: list[ClusterAgent], what: str, deadline: float, done: Callable[[], bool]) -> None:
    """Polls until ``done`` returns true. Raises CommandError if an agent exits or the deadline passes."""
    show = context.io.stdout.isatty()
    began = time.monotonic()
    if not show:
        context.out(f"==> Waiting for {what}")
    while not done():
        for node in nodes:
            if node.ended and node.process is not None:
                code = node.process.returncode
                raise CommandError(
                    f"==> {node.name} has ended with exit code {code}. Its last log lines ({node.log_path}):\n"
                    f"{node.last_lines()}"
                )
        if time.monotonic() > deadline:
            raise CommandError(
                f"==> Timed out waiting for {what}. Last log lines of {nodes[0].name} ({nodes[0].log_path}):\n"
                f"{nodes[0].last_lines()}"
            )
        if show:
            context.io.stdout.write(f"\r==> Waiting for {what} … {time.monotonic() - began:.0f} s".encode())
            context.io.stdout.flush()
        time.sleep(POLL_SECONDS)
    if show:
        context.io.stdout.write(b"\r\x1b[K")


def _print_summary(context: Context, nodes: list[ClusterAgent]) -> None:
    first = nodes[0]
    if first.configuration:
        use = os.path.join(os.path.relpath(context.flags.string("dir")), SECURED, "use.sh")
        context.out(f"==> The cluster is up. In another terminal: . {use}")
        context.out("$ pyconsul members")
    else:
        context.out(f"==> The cluster is up. $ pyconsul members -http-addr={first.address}:{PORTS['HTTP']}")
    main(["members"], context.io, first.environ)
    context.out("")
    for node in nodes:
        context.out(f"    UI of {node.name}: {node.url}/ui/")
    context.out("==> Ctrl-C stops all agents; their data stays")


def _stop_all(context: Context, nodes: list[ClusterAgent]) -> None:
    processes = [(node, node.process) for node in nodes if node.process is not None]
    running = [(node, process) for node, process in processes if process.poll() is None]
    for _, process in running:
        process.send_signal(signal.SIGTERM)
    if running:
        with suppress(OSError):  # the terminal may be gone
            context.out(f"\n==> Stopping {len(running)} {'agent' if len(running) == 1 else 'agents'}")
    deadline = time.monotonic() + STOP_SECONDS
    for node, process in running:
        try:
            process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            with suppress(OSError):
                context.err(f"==> {node.name} did not stop within {STOP_SECONDS:.0f} s and was killed")


COMMANDS = {
    "cluster up": CliCommand(
        run,
        flags=(
            Flag(
                "n",
                INT,
                f"Number of servers to start, from 1 to {SIZE_MAX}. Three tolerate the failure of one, five that of "
                "two.",
                SIZE_DEFAULT,
                value_name="count",
            ),
            Flag("dir", STRING, "Directory for the servers' data and log files.", "pyconsul-cluster", value_name="dir"),
            Flag("datacenter", STRING, "Name of the cluster's datacenter.", "dc1", value_name="dc"),
            Flag("secure", BOOL, "Enable TLS, gossip encryption, and ACLs that deny requests without a token."),
            Flag(
                "timeout",
                DURATION,
                "Time to wait for a leader and for all servers to join, before the command stops them and fails. "
                "Raise it on a slow host; 0 fails at once.",
                60 * SECOND,
            ),
        ),
        about="Starts a cluster of servers on 127.0.0.1, 127.0.0.2, 127.0.0.3 … with the default ports, and runs it "
        "until Ctrl-C. The data stays in -dir, and the next start continues with it.\n\n"
        "With -secure, the subdirectory 'secured' holds the certificates, keys and tokens, as 'pyconsul secure' "
        "generates them. The cluster then stays secured at later starts, even without the flag.",
        examples=("cluster up", "cluster up -n 5 -dir /tmp/five", "cluster up -secure"),
    )
}
