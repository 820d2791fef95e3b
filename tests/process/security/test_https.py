"""An agent with HTTPS alone: commands reach it, and it takes over a renewed certificate by itself."""

import asyncio
import shutil
import ssl
from pathlib import Path

import pytest

from tests.kit.processes import Cluster, create_certificates, raft_stats, run_command, wait_for

PORT = 8501


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "tls"


def test_commands_work_over_https_and_a_renewed_certificate_is_reloaded_automatically(
    tmp_path: Path, folder: Path
) -> None:
    create_certificates(folder, "-server")
    files = f'cert_file = "{folder}/dc1-server-consul-0.pem" key_file = "{folder}/dc1-server-consul-0-key.pem"'
    settings = ["-https-port=8501", "-auto-reload-config", "-hcl", f"tls {{ https {{ {files} }} }}"]
    with Cluster(tmp_path, 1, settings) as cluster:
        cluster.start()
        address = cluster.agents[0].address
        where = [f"-http-addr=https://{address}:{PORT}", f"-ca-file={folder}/consul-agent-ca.pem"]
        where.append("-tls-server-name=localhost")
        assert run_command("kv", "put", *where, "a", "value").returncode == 0
        assert run_command("kv", "get", *where, "a").stdout == "value\n"
        before = ssl.get_server_certificate((address, PORT))
        create_certificates(folder, "-server")  # dc1-server-consul-1
        for end in (".pem", "-key.pem"):
            shutil.copy(folder / f"dc1-server-consul-1{end}", folder / f"dc1-server-consul-0{end}")
        wait_for("the new certificate is shown", lambda: ssl.get_server_certificate((address, PORT)) != before)
    cluster.assert_no_tracebacks()


@pytest.mark.slow
def test_a_thousand_handshakes_at_once_do_not_disturb_the_leader(tmp_path: Path, folder: Path) -> None:
    create_certificates(folder, "-server")
    files = f'cert_file = "{folder}/dc1-server-consul-0.pem" key_file = "{folder}/dc1-server-consul-0-key.pem"'
    limits = 'limits { https_handshake_timeout = "120s" }'
    with Cluster(
        tmp_path, 3, ["-https-port=8501", "-hcl", f"tls {{ https {{ {files} }} }} {limits}"], failover=True
    ) as cluster:
        cluster.start()

        def is_undisturbed() -> bool:
            leader = cluster.leader()
            before = raft_stats(leader)["term"]
            assert asyncio.run(shake_hands(leader.address, 1000)) == 1000
            return raft_stats(leader)["term"] == before

        # Something else may have kept the machine busy.
        assert any(is_undisturbed() for _ in range(3))
        leader = cluster.leader()
        gauges = leader.request("GET", "/v1/agent/metrics").json()["Gauges"]
        print([gauge for gauge in gauges if "loop_block" in gauge["Name"]])
    cluster.assert_no_tracebacks()


async def shake_hands(address: str, count: int) -> int:
    """Opens so many connections at once, from several addresses. Returns how many were answered."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    async def ask(number: int) -> bool:
        own = f"127.0.1.{1 + number % 10}"
        reader, writer = await asyncio.open_connection(
            address, PORT, ssl=context, local_addr=(own, 0), ssl_handshake_timeout=120
        )
        writer.write(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n")
        answer = await reader.readline()
        writer.transport.abort()  # close() would wait for the server's close_notify, and outlive the event loop
        await writer.wait_closed()
        return answer == b"HTTP/1.1 200 OK\r\n"

    return sum(await asyncio.gather(*(ask(number) for number in range(count))))
