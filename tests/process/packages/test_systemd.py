"""An agent as a systemd service, with sockets and files in systemd's place."""

import re
import signal
import socket
from pathlib import Path

from tests.kit.processes import Cluster


def test_systemd_gets_state_notifications_watchdog_pings_and_log_priorities(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, Cluster(tmp_path, size=1) as cluster:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(60)
        agent = cluster.agents[0]
        agent.log_path.touch()
        status = agent.log_path.stat()
        agent.command[:0] = [
            "env", f"NOTIFY_SOCKET={tmp_path}/notify", "WATCHDOG_USEC=1000000",
            f"JOURNAL_STREAM={status.st_dev}:{status.st_ino}",
        ]  # fmt: skip

        def told() -> str:
            """What the agent tells next, besides that it is alive."""
            while (state := systemd.recv(1000).decode()) == "WATCHDOG=1":
                pass
            return state

        agent.start()
        assert told() == "READY=1"
        assert agent.request("GET", "/v1/agent/self").status == 200
        assert systemd.recv(1000) == b"WATCHDOG=1"
        agent.signal(signal.SIGHUP)
        assert re.fullmatch(r"RELOADING=1\nMONOTONIC_USEC=\d+", told())
        assert told() == "READY=1"
        agent.signal(signal.SIGTERM)
        assert told() == "STOPPING=1"
        agent.wait_exit()
    lines = agent.log().splitlines()
    assert any(re.match("<6>.*Consul agent running!", line) for line in lines)
    assert all(line.startswith("<4>") for line in lines if "[WARN]" in line)
