"""``/v1/stream`` with curl, directly and behind Debian's nginx."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from compat import downloads
from compat.clients.programs.use_with import needs
from tests.kit.processes import HTTP_PORT, AgentProcess, request, running, wait_for
from tests.support.event_stream import Event, events

pytestmark = [pytest.mark.slow, needs("curl", "curl")]

PLAIN_PORT, GZIP_PORT = 8080, 8081
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    server {{
        listen {address}:{plain};
        location / {{ proxy_pass {agent}; }}
    }}
    server {{
        listen {address}:{gzip};
        gzip on;
        gzip_types *;
        location / {{ proxy_pass {agent}; }}
    }}
}}
"""
"""By default, nginx buffers responses, and speaks HTTP/1.0 to the agent."""
CURL_S = 60
WRITES = 10
"""If each had to wait for the next heartbeat, they would take longer than ``CURL_S``."""


@contextmanager
def curl(*arguments: str) -> Iterator[Iterator[Event]]:
    """The events that ``curl -N`` prints, without heartbeats."""
    command = ["curl", "-N", "--silent", "--show-error", "--fail", "--max-time", str(CURL_S), *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            yield (event for event in events(process.stdout) if event.name)
        finally:
            process.kill()


def keys(event: Event) -> tuple[str, list[str]]:
    return event.name, [change["KV"]["Key"] for change in event.data.get("Changes", ())]


def follow_and_resume(agent: AgentProcess, port: int, prefix: str, *options: str) -> None:
    url = f"http://{agent.address}:{port}/v1/stream?kv={prefix}"
    agent.kv_put(f"{prefix}before", b"")
    with curl(*options, url) as stream:
        assert keys(next(stream)) == ("snapshot", [f"{prefix}before"])
        assert keys(next(stream)) == ("end-of-snapshot", [])
        for number in range(WRITES):
            agent.kv_put(f"{prefix}{number}", b"")
            last = next(stream)
            assert keys(last) == ("change", [f"{prefix}{number}"])
    agent.kv_put(f"{prefix}missed", b"")
    with curl(*options, "--header", f"Last-Event-ID: {last.id}", url) as stream:
        assert keys(next(stream)) == ("change", [f"{prefix}missed"])


def test_event_stream_is_unbuffered_and_resumable_with_curl_and_behind_nginx(
    agent: AgentProcess, tmp_path: Path
) -> None:
    """Without ``X-Accel-Buffering: no`` in the response, nginx would hold events back."""
    follow_and_resume(agent, HTTP_PORT, "curl/")
    follow_and_resume(agent, HTTP_PORT, "curl-gzip/", "--compressed")

    nginx = downloads.nginx()
    config = tmp_path / "nginx.conf"
    config.write_text(NGINX.format(address=agent.address, plain=PLAIN_PORT, gzip=GZIP_PORT, agent=agent.http_url))
    with running([str(nginx), "-p", str(tmp_path), "-c", str(config), "-e", "stderr"], tmp_path / "nginx.log"):
        wait_for("nginx", lambda: request(agent.address, "GET", "/v1/status/leader", port=GZIP_PORT).status == 200)
        follow_and_resume(agent, PLAIN_PORT, "nginx/")
        headers = tmp_path / "headers"
        follow_and_resume(agent, GZIP_PORT, "nginx-gzip/", "--compressed", "--dump-header", str(headers))
        assert "Content-Encoding: gzip" in headers.read_text()
