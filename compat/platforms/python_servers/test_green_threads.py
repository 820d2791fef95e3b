"""The blocking client under eventlet and gevent, which replace sockets, threads and parts of ``os``."""

import subprocess
import sys

import pytest

from compat import downloads
from pyconsul_cli.certificates import create_ca, create_certificate
from tests.kit.processes import Cluster

pytestmark = pytest.mark.slow

PATCHES = {
    "eventlet": "import eventlet; eventlet.monkey_patch()",
    "gevent": "import gevent.monkey; gevent.monkey.patch_all()",
}
PROGRAM = """
import os, sys, time, pyconsul
client = pyconsul.Client(sys.argv[1], ca_file=sys.argv[2])
client.kv["large"] = "x" * 500_000
try:
    client.kv["too large"] = "x" * 20_000_000
except pyconsul.StatusError as error:
    print(len(client.kv["large"]), error.code, flush=True)

owner = os.getpid()
with client.lock("lock"), client.services.registered("shop"):
    if os.fork():
        os._exit(0)
    while os.getppid() == owner:
        time.sleep(0.01)
print(client.request("GET", "/v1/session/list").json(), client.services.find("shop"))
"""


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("library", PATCHES)
@pytest.mark.consensus
def test_client_writes_large_values_and_releases_its_lock_and_service_after_daemonizing(tmp_path, library, scheme):
    authority = create_ca(1, "consul", "test", "", [])
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    pem = tmp_path / "agent.pem"
    settings = f'tls {{ https {{ cert_file = "{pem}", key_file = "{pem}" }} }}, ports {{ https = 8501 }}'
    with Cluster(tmp_path, size=1, extra=["-hcl", settings]) as cluster:
        agent = cluster.agents[0]
        made = create_certificate(authority.certificate_pem, authority.key_pem, 1, ["agent"], [agent.address], True)
        pem.write_bytes(made.certificate_pem + made.key_pem)
        cluster.start()
        url = agent.http_url if scheme == "http" else f"https://{agent.address}:8501"
        command = ["env", f"PYTHONPATH={downloads.python_servers()}", f"TMPDIR={tmp_path}", sys.executable]
        command += ["-W", "ignore", "-c", PATCHES[library] + PROGRAM, url, tmp_path / "ca.pem"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert done.stdout == "500000 413\n[] []\n", done.stderr
