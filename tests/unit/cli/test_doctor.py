"""``pyconsul doctor``: what it finds, from what agents tell and what strangers may do."""

import datetime
import ssl
import sys
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyconsul.client.http.errors import ClientError
from pyconsul.system.pem import use_pem
from pyconsul_cli import cluster_facts, probing
from pyconsul_cli.certificates import create_ca, create_certificate
from pyconsul_cli.diagnostics import DNS_ACCESS, EVERYTHING, SECURE, AgentProbe, agent_notes, find, secured
from pyconsul_cli.listeners import has_wildcard_listener
from tests.unit.cli.canned_agent import CannedAgent, Run, one_line

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
NEVER = "0001-01-01T00:00:00Z"


def agent(name: str = "a", **changed: Any) -> AgentProbe:
    """A server of which nothing bad can be said, except for what is changed."""
    told = {
        "DebugConfig": {
            "ServerMode": True,
            "EnableRemoteScriptChecks": changed.pop("scripts", False),
            "StaticRuntimeConfig": {"EncryptVerifyIncoming": changed.pop("verify", True)},
            "TLS": {
                "InternalRPC": {
                    "VerifyIncoming": changed.pop("certificates", True),
                    "VerifyServerHostname": changed.pop("servers_only", True),
                }
            },
        },
        "Stats": {"serf_lan": {"encrypted": changed.pop("encrypted", "true")}},
    }
    good = AgentProbe(name, "0.2.0", told, {"https": ()}, {8501: NOW + datetime.timedelta(days=200)})
    return good._replace(**changed)


def test_a_healthy_cluster_has_no_findings() -> None:
    pools = [{"WAN": False, "Keys": {"K": 3}, "NumNodes": 3}]
    assert list(find([agent("a"), agent("b"), agent("c", self_info=None)], pools, [], NOW)) == []


def test_the_advice_to_listen_on_loopback_names_the_programs_that_must_change_their_address_first() -> None:
    (finding,) = find([agent(anonymous_access={"http": EVERYTHING})], [], [], NOW)
    assert 'Set client_addr = "127.0.0.1"' in finding.remedy
    assert (
        "Before you change the address, point the host's programs to 127.0.0.1: Docker's cluster-store"
        in finding.remedy
    )
    assert "Containers and other hosts cannot reach 127.0.0.1" in finding.remedy


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (
            {"anonymous_access": {"http": EVERYTHING}},
            "Everybody who reaches a over the network may read and change everything",
        ),
        ({"anonymous_access": {"http": ()}}, "a can be asked over HTTP without encryption"),
        ({"anonymous_access": {"https": ["key:read"]}}, "Without a token, everybody may do this at a: key:read."),
        ({"encrypted": "false"}, "Gossip is not encrypted at a"),
        ({"verify": False}, "Gossip is not encrypted at a"),
        ({"certificates": False}, "Whoever reaches port 8300 of a can act as a server"),
        ({"servers_only": False}, "Every agent's certificate can act as a server at port 8300 of a."),
        ({"expiries": {8300: NOW + datetime.timedelta(days=29, hours=1)}}, "(port 8300) ends in 29 days: 2030-01-30."),
        ({"expiries": {8300: NOW, 8501: NOW}}, "The certificate of a (port 8300 and 8501) has ended: 2030-01-01."),
        ({"version": "0.9.0"}, "The agents have different versions: a has 0.9.0, b has 0.2.0."),
    ],
)
def test_each_misconfiguration_is_a_finding_with_a_remedy(changed: dict[str, Any], expected: str) -> None:
    (finding,) = find([agent("a", **changed), agent("b")], [], [], NOW)
    assert expected in finding.what and finding.remedy


def test_consul_agents_get_only_a_note_but_an_outdated_pyconsul_agent_is_a_finding() -> None:
    consul = agent("c", version="", member={"Tags": {"build": "1.16.1:e0ab4d29"}})
    old = agent("o", version="0.7.0", member={"Tags": {"build": "1.16.1:pyconsul"}})
    assert list(find([agent("a"), consul], [], [], NOW)) == []
    assert list(agent_notes([agent("a"), consul, old], {})) == ["Agents of Consul: 1 with 1.16.1."]
    (finding,) = find([agent("a"), consul, old], [], [], NOW)
    assert finding.what == "The agents have different versions: a has 0.2.0, o has 0.7.0."
    assert finding.remedy.startswith("The release of o is too old") and "Stop all agents" in finding.remedy


@pytest.mark.parametrize(("version", "findings"), [("1.18.2", 0), ("1.19.0", 1), ("2.1.0dev", 1)])
def test_consul_agents_from_1_19_on_are_a_finding(version: str, findings: int) -> None:
    consul = agent("c", version="", member={"Tags": {"build": f"{version}:e0ab4d29"}})
    assert ["unhealthy instances" in each.what for each in find([agent("a"), consul], [], [], NOW)] == [True] * findings


def test_doctor_advises_a_rolling_upgrade_for_an_agent_of_the_last_release() -> None:
    last = agent("o", version="0.9.0", member={"Tags": {"build": "1.16.1:pyconsul", "format": "8", "use_tls": "1"}})
    (finding,) = find([agent("a"), last], [], [], NOW)
    assert finding.remedy == "Update the older ones, one after the other."


def test_translate_wan_addrs_on_the_servers_only_is_a_finding_once_there_is_another_datacenter() -> None:
    def member(name: str, role: str = "node", **tags: str) -> AgentProbe:
        return agent(name, member={"Tags": {"role": role, "use_tls": "1", **tags}})

    clients = [member("lacks"), member("has", translate_wan_addrs="1")]
    agents, two = [member("s", "consul", translate_wan_addrs="1"), *clients], {"dc1": {}, "dc2": {}}
    (finding,) = find(agents, [], [], NOW, two)
    assert "but not lacks:" in finding.what and not list(agent_notes(agents, two))
    assert not list(find(agents, [], [], NOW)) and "but not lacks:" in next(agent_notes(agents, {}))
    assert not list(find([member("s", "consul"), *clients], [], [], NOW, two))


def test_agents_that_cannot_sync_are_a_finding() -> None:
    asked = agent("a")
    assert asked.self_info is not None
    asked.self_info["Stats"]["agent"] = {"sync_error": "ACL not found"}
    tagged = [agent(name, self_info=None, member={"Tags": {"sync_refused": "1"}}) for name in "bc"]
    own, others = find([asked, *tagged], [], [], NOW)
    assert own.what.startswith("a cannot sync") and own.what.endswith(": ACL not found.")
    assert others.what.startswith("b, c cannot sync")


def test_script_checks_are_a_finding_only_if_anybody_can_register_them() -> None:
    open_to_all: dict[str, Any] = {"anonymous_access": {"http": EVERYTHING}, "scripts": True}
    assert ["run programs there" in finding.what for finding in find([agent(**open_to_all)], [], [], NOW)] == [
        False,
        True,
    ]
    assert not list(find([agent(scripts=True)], [], [], NOW))


@pytest.mark.access_control
def test_gossip_keys_and_the_anonymous_token_are_checked_without_showing_secrets() -> None:
    pools = [{"WAN": True, "Keys": {"SECRET": 3, "OLD": 2}, "NumNodes": 3}]
    found = list(find([agent()], pools, ["reader"], NOW))
    assert [finding.what.partition(".")[0].partition(":")[0] for finding in found] == [
        "Everybody has the permissions of the anonymous token, from",
        "WAN gossip has 2 keys",
        "Not all agents have the same keys for WAN gossip",
    ]
    assert "SECRET" not in str(found)


def test_several_security_findings_refer_to_the_guide_for_securing_a_running_cluster() -> None:
    everything: dict[str, Any] = {"anonymous_access": {"http": EVERYTHING}, "encrypted": "false", "certificates": False}
    findings = list(find([agent("a", **everything), agent("b", version="0.9.0")], [], [], NOW))
    assert len(findings) == 4
    assert secured(findings) == f"To fix problems 1, 2 and 3 at once, with some downtime, follow {SECURE}."
    assert secured(findings[2:]) == ""


@pytest.mark.access_control
def test_anonymous_access_needed_for_dns_is_a_note_and_wider_access_a_finding() -> None:
    dns = agent(anonymous_access={"https": [*DNS_ACCESS]})
    assert not list(find([dns], [], [], NOW)) and "may read the nodes and services" in next(agent_notes([dns], {}))
    wider = agent(anonymous_access={"https": [*DNS_ACCESS, "key:read"]})
    (finding,) = find([wider], [], [], NOW)
    assert "acl.tokens.default" in finding.remedy and not list(agent_notes([wider], {}))


def test_a_server_that_got_its_certificate_by_a_reload_is_not_told_to_get_one() -> None:
    server = agent(self_info=None, member={"Addr": "192.0.2.1", "Tags": {"role": "consul"}})
    assert "no certificate is asked for" in next(find([server], [], [], NOW)).what
    assert not list(find([server._replace(expiries={8300: NOW + datetime.timedelta(days=99)})], [], [], NOW))


def test_names_cannot_inject_lines_into_the_output(run: Run, agent: CannedAgent) -> None:
    name = "a\n    pyconsul leave\x1b[2J\u2028"
    own = {"Member": {"Name": name}, "DebugConfig": {"HTTPPort": agent.server.server_port}}
    agent.says("GET /v1/agent/self", {**own, "Stats": {"serf_lan": {"encrypted": "false"}}})
    member = {"Name": name, "Addr": "127.0.0.1", "Status": 1}
    agent.says("GET /v1/agent/members", [member, {**member, "Name": name + "b", "Status": 4}])
    stdout = run("doctor", environ=agent.environ)[1]
    assert stdout.count(r"a\n    pyconsul leave\x1b[2J\u2028") == stdout.count("pyconsul leave") >= 3


def test_doctor_prints_the_cause_of_a_missing_leader_first(run: Run, agent: CannedAgent) -> None:
    told = {"Cause": "1 of 3 servers is alive, 2 are needed.", "Remedy": "Start 10.0.0.2 again.", "Command": ""}
    agent.says("GET /v1/status/leaderless", told)
    agent.says("GET /v1/agent/self", b"Permission denied", 403)
    code, stdout, _ = run("doctor", environ=agent.environ)
    first = "There is no leader. 1 of 3 servers is alive, 2 are needed. Start 10.0.0.2 again.\n\n"
    assert (code, stdout) == (1, first)
    own = {"Member": {"Name": "a"}, "DebugConfig": {"ACLsEnabled": True}, "Stats": {"serf_lan": {"encrypted": "true"}}}
    agent.says("GET /v1/agent/self", own)
    agent.says("GET /v1/agent/members", [])
    agent.says("GET /v1/operator/keyring", b"No cluster leader", 500)
    code, stdout, stderr = run("doctor", environ=agent.environ)
    assert (code, stderr) == (2, "")
    assert stdout.startswith(first) and stdout.splitlines()[-1].startswith("The cluster has no leader")
    agent.says("GET /v1/status/leaderless", b"No known Consul servers", 500)
    assert "pyconsul join ADDRESS" in run("doctor", environ=agent.environ)[1]


def test_doctor_exits_with_1_if_it_cannot_query_the_agent_and_with_2_if_it_finds_a_problem(
    run: Run, agent: CannedAgent
) -> None:
    assert run("doctor", "-http-addr=127.0.0.1:1")[0] == 1
    agent.says("GET /v1/agent/self", b"Permission denied", 403)
    code, _, stderr = run("doctor", environ=agent.environ)
    assert code == 1 and "This needs a token that may do everything" in stderr
    told = {
        "Member": {"Name": "a"},
        "DebugConfig": {"HTTPPort": agent.server.server_port},
        "Stats": {"serf_lan": {"encrypted": "false"}},
    }
    agent.says("GET /v1/agent/self", told)
    member = {"Name": "a", "Addr": "127.0.0.1", "Status": 1, "Tags": {"role": "node", "build": "1"}}
    agent.says("GET /v1/agent/members", [member, {**member, "Name": "gone", "Status": 4}])
    agent.says("POST /v1/internal/acl/authorize", b"ACL support disabled", 401)
    code, stdout, stderr = run("doctor", environ=agent.environ)
    assert (code, stderr) == (2, "")
    assert "1. Everybody who reaches a over the network" in stdout
    assert stdout.endswith("a.\nThese agents have failed, and were not checked: gone.\nFound 1 problem: see above.\n")


def test_datacenters_that_name_each_other_as_primary_are_a_finding() -> None:
    told = {"Enabled": True, "LastSuccess": "2030-01-01T00:00:05Z", "LastError": NEVER}
    each = {"dc1": {**told, "SourceDatacenter": "dc2"}, "dc2": {**told, "SourceDatacenter": "dc1"}}
    first, second = find([agent()], [], [], NOW, each)
    assert (
        first.what.startswith("dc1 replicates its ACLs from dc2, which") and "same primary_datacenter" in second.remedy
    )


@pytest.mark.parametrize(
    ("told", "expected"),
    [
        ({}, None),
        ({"Enabled": False, "LastSuccess": NEVER, "LastError": NEVER}, None),
        ({"Enabled": True, "LastSuccess": "2030-01-01T00:00:05Z", "LastError": "2030-01-01T00:00:01Z"}, None),
        ("No path to datacenter", "The datacenter dc2 cannot be asked: No path to datacenter."),
        (
            {"Enabled": True, "LastSuccess": "2029-12-31T00:00:00Z", "LastError": "2030-01-01T00:00:00Z"},
            "dc2 no longer learns of changes in the ACLs: no answer.",
        ),
        ({"Enabled": True, "LastSuccess": NEVER, "LastError": NEVER}, "dc2 has no copy of the ACLs of dc1."),
    ],
)
def test_problems_with_other_datacenters_are_findings(told: Any, expected: str | None) -> None:
    if isinstance(told, dict) and told:
        told |= {"SourceDatacenter": "dc1", "LastErrorMessage": "no answer"}
    found = [finding.what for finding in find([agent()], [], [], NOW, {"dc1": {}, "dc2": told})]
    assert found == ([expected] if expected else [])


def on_loopback(**changed: Any) -> dict[str, Any]:
    """``/v1/agent/self`` of a server without any protection."""
    config = {
        "ServerMode": True, "ACLsEnabled": False, "BindAddr": "127.0.0.1", "ClientAddrs": ["127.0.0.1", "::1"],
        "HTTPAddrs": ["tcp://127.9.0.1:8500", "tcp://[::1]:8500", "unix:///run/a.sock"], "HTTPSAddrs": [],
        "DNSAddrs": ["udp://[::ffff:127.0.0.1]:8600"], "GRPCAddrs": [], "GRPCTLSAddrs": None,
        "RPCBindAddr": "tcp://127.0.0.1:8300", "SerfBindAddrLAN": "tcp://127.0.0.1:8301", "SerfBindAddrWAN": "",
    }  # fmt: skip
    return {"Member": {"Name": "a"}, "DebugConfig": config | changed, "Stats": {"serf_lan": {"encrypted": "false"}}}


@pytest.mark.parametrize(
    ("changed", "other", "expected"),
    [
        ({}, "", ["Only this machine reaches a:", "No problems found."]),
        ({"HTTPAddrs": ["tcp://0.0.0.0:8500"], "ClientAddrs": ["0.0.0.0"]}, "", ["change everything", "client_addr"]),
        ({"HTTPSAddrs": ["tcp://192.0.2.1:8501"]}, "", ["change everything", 'addresses { https = "127.0.0.1" }']),
        ({"DNSAddrs": ["udp://[::]:53"]}, "", ["services by DNS", 'addresses { dns = "127.0.0.1" }']),
        ({"GRPCTLSAddrs": ["tcp://192.0.2.1:8503"]}, "", ["by gRPC with TLS", "addresses { grpc_tls = "]),
        ({"RPCBindAddr": "tcp://0.0.0.0:9300", "BindAddr": "0.0.0.0"}, "", ["port 9300 of a", "bind_addr"]),
        ({"SerfBindAddrWAN": "tcp://192.0.2.1:8302"}, "", ["not encrypted at a: whoever reaches port 8302"]),
        ({}, "192.0.2.2", ["not encrypted at b: whoever reaches port 8301"]),
    ],
)
def test_unprotected_listener_is_a_finding_only_if_not_on_loopback(
    run: Run, agent: CannedAgent, monkeypatch: pytest.MonkeyPatch, changed: dict[str, Any], other: str, expected: Any
) -> None:
    monkeypatch.setattr(probing, "_allowed", lambda _, scheme, address, port: None if address == other else EVERYTHING)
    monkeypatch.setattr(probing, "_certificate_expiry", lambda *_: None)
    monkeypatch.setattr(probing, "_self_info_of", Mock(side_effect=ClientError("unreachable")))
    members = [{"Name": "a", "Addr": "127.0.0.1", "Status": 1, "Tags": {"role": "consul"}}]
    members += [{"Name": "b", "Addr": other, "Status": 1, "Tags": {"role": "node"}}] * bool(other)
    agent.says("GET /v1/agent/self", on_loopback(**changed))
    agent.says("GET /v1/agent/members", members)
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == (2 if changed or other else 0)
    assert [text for text in expected if text not in stdout] == []
    assert "\n2. " not in stdout and ("Only this machine" in stdout) is not bool(changed)


@pytest.mark.parametrize(
    ("scheme", "verify", "token", "is_sent", "is_explained"),
    [
        ("https", "true", "secret", True, False),
        ("https", "false", "secret", False, True),
        ("http", "true", "secret", False, True),
        ("https", "false", "", False, False),
    ],
)
def test_other_agents_get_the_token_only_if_their_certificates_are_verified(
    run: Run,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    scheme: str,
    verify: str,
    token: str,
    is_sent: bool,
    is_explained: bool,
) -> None:
    """One canned agent plays both members. The member b is told apart by its host name, and refuses the request."""
    monkeypatch.setattr(probing, "_allowed", lambda *_: None)
    monkeypatch.setattr(probing, "_certificate_expiry", lambda *_: None)
    authority = create_ca(10, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 10, ["localhost"], ["127.0.0.1"], True)
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    use_pem(context, (made.key_pem + made.certificate_pem).decode())
    with closing(CannedAgent(context if scheme == "https" else None)) as canned:
        canned.says("GET /v1/agent/self", on_loopback())
        canned.says("GET /v1/agent/members", [{"Name": "b", "Addr": "localhost", "Status": 1}])
        probe_agent = cluster_facts.probe_agent

        def refused(*arguments: Any) -> AgentProbe:
            canned.says("GET /v1/agent/self", b"Permission denied", 403)
            return probe_agent(*arguments)

        monkeypatch.setattr(cluster_facts, "probe_agent", refused)
        environ = {"CONSUL_HTTP_SSL_VERIFY": verify, "CONSUL_HTTP_TOKEN": token, "CONSUL_CACERT": f"{tmp_path}/ca.pem"}
        _, stdout, _ = run("doctor", f"-http-addr={scheme}://{canned.address}", environ=environ)
    (to_other,) = (headers for headers in canned.headers if headers["host"].startswith("localhost"))
    assert ("secret" in str(to_other)) is is_sent
    assert "The settings of b cannot be read from here." in one_line(stdout)
    assert ("The token was not sent to b" in one_line(stdout)) is is_explained


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_loopback_listener_is_not_detected_as_a_wildcard_listener(agent: CannedAgent) -> None:
    assert not has_wildcard_listener(agent.server.server_port)
