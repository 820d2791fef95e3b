"""Snapshots go to a real store that speaks Amazon's S3, over HTTPS, and come back."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compat import downloads
from pyconsul_cli.certificates import create_ca, create_certificate
from tests.kit.processes import AgentProcess, run_command, running, wait_for

pytestmark = pytest.mark.slow

CREDENTIALS = {"accessKey": "snapshots", "secretKey": "secret"}
PORT = 8334


@pytest.fixture
def store(agent: AgentProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Its URL. It has a bucket ``backups``, and the environment the credentials for it."""
    boto3 = pytest.importorskip("boto3")
    errors = pytest.importorskip("botocore.exceptions")
    seaweedfs = downloads.seaweedfs()
    host = f"{agent.address.rpartition('.')[0]}.101"
    authority = create_ca(10, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 10, ["s"], [host], True)
    for name, content in (("ca", authority.certificate_pem), ("cert", made.certificate_pem), ("key", made.key_pem)):
        (tmp_path / f"{name}.pem").write_bytes(content)
    users = [{"name": "agent", "credentials": [CREDENTIALS], "actions": ["Admin"]}]
    (tmp_path / "users.json").write_text(json.dumps({"identities": users}))
    (tmp_path / "store").mkdir()
    command = [
        str(seaweedfs), "server", f"-dir={tmp_path}/store", f"-ip={host}", "-master.volumeSizeLimitMB=64", "-s3",
        f"-s3.config={tmp_path}/users.json", f"-s3.port.https={PORT}", f"-s3.cert.file={tmp_path}/cert.pem",
        f"-s3.key.file={tmp_path}/key.pem",
    ]  # fmt: skip
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", CREDENTIALS["accessKey"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", CREDENTIALS["secretKey"])
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.pem"))
    url = f"https://{host}:{PORT}"
    client: Any = boto3.client("s3", region_name="us-east-1", endpoint_url=url)

    def has_bucket() -> bool:
        try:
            client.create_bucket(Bucket="backups")
        except errors.BotoCoreError, errors.ClientError:
            return False
        return True

    with running(command, tmp_path / "store.log") as process:
        wait_for("the store takes a bucket", has_bucket)
        yield url
        process.kill()  # its orderly end takes half a minute


@pytest.mark.storage
def test_a_snapshot_is_saved_to_s3_and_restored(agent: AgentProcess, store: str) -> None:
    assert agent.request("PUT", "/v1/kv/a", b"1").status == 200

    def snapshot(*arguments: str) -> subprocess.CompletedProcess[str]:
        place = ("-aws-s3-bucket=backups", "-aws-s3-region=us-east-1", f"-aws-s3-endpoint={store}")
        return run_command("snapshot", *arguments, *place, address=agent.address)

    taken = snapshot("agent", "-interval=0")
    assert taken.returncode == 0, taken.stderr
    tried = snapshot("drill")
    assert tried.returncode == 0 and "All 1 keys are there." in tried.stdout, tried.stderr
