"""Two datacenters with one set of rights, of Consul and of ours, each once the primary; over TLS with all checks."""

import json
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from compat.real_consul.fleet import client_agent
from tests.kit.processes import AgentProcess, create_certificates, wait_for

# Consul may have to be built.
pytestmark = [pytest.mark.gate, pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.access_control]

TLS = """
tls {{ internal_rpc {{
  ca_file = "{folder}/consul-agent-ca.pem"
  cert_file = "{folder}/{dc}-server-consul-0.pem"
  key_file = "{folder}/{dc}-server-consul-0-key.pem"
  verify_incoming = true
  verify_outgoing = true
  verify_server_hostname = true
}} }}
"""
SHARED = """
datacenter = "{dc}"
primary_datacenter = "dc1"
acl {{ default_policy = "deny" enable_token_replication = true tokens {{ replication = "{token}" agent = "{token}" }} }}
connect {{ enabled = true }}
"""


@pytest.mark.parametrize("primary_is_real", [True, False], ids=["after Consul", "before Consul"])
def test_mixed_datacenters_share_acls_config_entries_and_the_root_ca(
    start: Callable[..., AgentProcess], consul: str, tmp_path: Path, primary_is_real: bool
) -> None:
    create_certificates(tmp_path / "tls", "-server -dc=dc1", "-server -dc=dc2")

    def server(dc: str, real: bool, *more: str) -> AgentProcess:
        settings = SHARED.format(dc=dc, token="11111111-2222-3333-4444-555555555555")
        return start("-hcl", settings + TLS.format(folder=tmp_path / "tls", dc=dc), *more, real=real)

    first = server("dc1", primary_is_real)
    early = "/v1/connect/intentions/exact?source=early&destination=db"
    wait_for("it has an intention", lambda: first.request("PUT", early, b'{"Action": "allow"}').status == 200)
    second = server("dc2", not primary_is_real, f"-retry-join-wan={first.address}")

    def ask(method: str, path: str, body: Any = None, at: AgentProcess = second, token: str | None = None) -> Any:
        data = b"" if body is None else json.dumps(body).encode()
        answer = at.request(method, path, data, token=token)
        assert answer.status == 200, answer
        return json.loads(answer.body or b"null")

    # asked in the secondary, done in the primary, and then known in both
    policy = ask("PUT", "/v1/acl/policy", {"Name": "jobs", "Rules": 'key_prefix "job/" { policy = "write" }'})
    wait_for("the policy is copied", lambda: ask("GET", f"/v1/acl/policy/{policy['ID']}"))
    local = ask("PUT", "/v1/acl/token", {"Local": True, "Policies": [{"ID": policy["ID"]}]})["SecretID"]
    shared = ask("PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"]
    ask("PUT", "/v1/config", {"Kind": "service-resolver", "Name": "web", "ConnectTimeout": "7s"})
    ask("PUT", "/v1/connect/intentions/exact?source=api&destination=web", {"Action": "allow"})
    for secret in (local, shared):
        wait_for("the token is known", partial(ask, "PUT", "/v1/kv/job/a", 1, token=secret))
    assert ask("PUT", "/v1/kv/job/a", 2, at=first, token=shared)
    assert first.request("PUT", "/v1/kv/job/a", b"3", token=local).status == 403
    wait_for("the entry is copied", lambda: ask("GET", "/v1/config/service-resolver/web")["ConnectTimeout"] == "7s")
    wait_for(
        "the intentions are copied",
        lambda: {each["SourceName"] for each in ask("GET", "/v1/connect/intentions")} == {"api", "early"},
    )

    # an agent of Consul in our datacenter follows a service of Consul's, until its token is deleted
    ours, theirs, there = (second, first, "dc1") if primary_is_real else (first, second, "dc2")
    here = "dc2" if primary_is_real else "dc1"
    files = {"ca_file": "consul-agent-ca.pem", "cert_file": f"{here}-server-consul-0.pem"}
    files["key_file"] = f"{here}-server-consul-0-key.pem"
    tls = {"verify_outgoing": True, **{key: str(tmp_path / "tls" / name) for key, name in files.items()}}
    reader = ask("PUT", "/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "api"}]})
    with ExitStack() as stack:
        agent = client_agent(
            stack, (consul,), tmp_path, "agent", reader["SecretID"], datacenter=here, retry_join=[ours.address],
            tls={"internal_rpc": tls},
        )  # fmt: skip
        followed = partial(agent.request, "GET", f"/v1/health/service/db?cached&dc={there}")
        for count in (1, 2):
            node = {"Node": f"n{count}", "Address": "10.0.0.1", "Service": {"Service": "db"}}
            ask("PUT", "/v1/catalog/register", node, at=theirs)
            wait_for("the agent is told", lambda count=count: len(followed().json()) == count)
        assert followed().headers["x-consul-query-backend"] == "streaming"
        ask("DELETE", f"/v1/acl/token/{reader['AccessorID']}")
        wait_for("the agent tells no more", lambda: b"n1" not in followed().body)

    # a service of the secondary shows a certificate that the primary's root leads to
    leaf = wait_for("there is a certificate", lambda: ask("GET", "/v1/agent/connect/ca/leaf/web"))
    own, signer = x509.load_pem_x509_certificates(leaf["CertPEM"].encode())[:2]
    named = own.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    of_signer = signer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    assert named.key_identifier == of_signer.digest, "by this, clients find the signer"
    (root,) = (each for each in ask("GET", "/v1/connect/ca/roots", at=first)["Roots"] if each["Active"])
    own.verify_directly_issued_by(signer)
    signer.verify_directly_issued_by(x509.load_pem_x509_certificate(root["RootCert"].encode()))

    # without the primary, what was copied holds, and nothing that belongs to it can be changed
    first.terminate()
    assert ask("PUT", "/v1/kv/job/b", 1, token=shared) and ask("PUT", "/v1/kv/job/b", 1, token=local)
    assert second.request("PUT", "/v1/acl/policy", b'{"Name": "more"}').status == 500
