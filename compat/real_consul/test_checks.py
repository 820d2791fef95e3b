"""Consul and pyconsul run the same checks: the status is the same, and so is what the servers receive."""

import json
import re
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.odd_checks import AGENTS_CA, IPV6, WITH_AGENT_TLS, WITH_SYSTEM_CAS
from compat.real_consul.odd_servers import Authority, Case, Servers
from tests.kit.processes import PYCONSUL, AddressBlock, AgentProcess, WaitedTooLong, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

UNSET = [f"--unset={each}" for name in ("http", "https", "no") for each in (f"{name}_proxy", f"{name.upper()}_PROXY")]
PASSWORD = re.compile(r"^(HTTP \w+ \w+://(?:[^/:]*:)?)[^/]*@")
QUERY = re.compile(r"^(HTTP (?:(?!: )[^?])*\?).+?(?=: \d{3})")
"""The password of the URL in a check's output, which Consul shows and pyconsul hides."""


def has_ipv6() -> bool:
    with suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True
    return False


def differences(theirs: tuple[AgentProcess, Servers], ours: tuple[AgentProcess, Servers]) -> Iterator[str]:
    results = [agent.request("GET", "/v1/agent/checks").json() for agent, _ in (theirs, ours)]
    for name, their_site in theirs[1].sites.items():
        site, case = ours[1].sites[name], their_site.case
        expected, found = (each[name] for each in results)
        expected_output, output = their_site.general(expected["Output"]), site.general(found["Output"])
        both = f"\n  Consul: {expected_output[:300]!r}\n  ours:   {output[:300]!r}"
        if case.needs_old_go and found["Status"] == case.status:
            continue
        if not (output and expected_output) or {expected["Status"], found["Status"]} != {case.status}:
            yield f"{name}: {expected['Status']} in Consul, {found['Status']} here, {case.status} in the table{both}"
        elif case.cause not in output:
            yield f"{name}: the output lacks {case.cause!r}{both}"
        elif case.differs:
            continue
        elif expected_output.startswith("HTTP ") and output != masked(expected_output):
            yield f"{name}: another output{both}"
        elif requests(case, their_site.received) != requests(case, site.received):
            yield f"{name}: other requests\n  Consul: {sorted(their_site.received)}\n  ours:   {sorted(site.received)}"


def masked(output: str) -> str:
    return QUERY.sub(r"\1***", PASSWORD.sub(r"\1***@", output))


def requests(case: Case, received: set[str]) -> set[str]:
    """Consul refuses a name during the handshake, and we do right after it."""
    return {each for each in received if case.status != "critical" or "SNI" not in each}


def compare(
    consul: str, folder: Path, cases: Mapping[str, Case], environment: Callable[[Servers], list[str]], **config: Any
) -> None:
    system = Authority("system")
    (folder / "cas").mkdir()
    (folder / "cas" / "company.crt").write_text(system.pem)
    contexts = {"proxy": AGENTS_CA.server()}
    for name, case in cases.items():
        if case.tls is not None:
            options = dict(case.tls)
            contexts[name] = options.pop("authority", system).server(**options)
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        sides = []
        for number, program in enumerate([(consul,), PYCONSUL], 1):
            servers, address = stack.enter_context(Servers(cases, contexts)), block.address(number)
            file = folder / f"{number}.json"
            file.write_text(json.dumps({"enable_script_checks": True, "disable_update_check": True, **config}))
            arguments = ["-dev", "-node=node", f"-bind={address}", f"-client={address}", f"-config-file={file}"]
            prefix = ["env", *UNSET, f"SSL_CERT_DIR={folder / 'cas'}", *environment(servers)]
            agent = AgentProcess(f"agent{number}", address, folder, arguments, prefix, program)
            stack.callback(agent.close)
            agent.start(wait=False)
            sides.append((agent, servers))
        for agent, servers in sides:
            agent.wait_until_serving()
            wait_for(f"{agent.name} is registered", agent.healthy_nodes)
            checks = [
                {"CheckID": name, "Interval": "4s", "Timeout": "30s"}
                | json.loads(site.filled(json.dumps(site.case.check)).replace("AGENT", agent.address))
                for name, site in servers.sites.items()
            ]
            service = json.dumps({"Name": "odd", "Checks": checks}).encode()
            response = agent.request("PUT", "/v1/agent/service/register", service, timeout_s=120)
            assert response.status == 200, response
        # On a busy machine, the servers above can miss a check's timeout of 2 s, for either agent and in any round. So
        # the wait spans many rounds.
        with suppress(WaitedTooLong):
            wait_for("all checks agree", lambda: not any(differences(*sides)), 180)
            return
        pytest.fail("\n".join(differences(*sides)), pytrace=False)


def test_health_checks_of_unusual_servers_and_urls_behave_as_in_consul(consul: str, tmp_path: Path) -> None:
    def environment(servers: Servers) -> list[str]:
        proxy = f"name:p%40ss@127.0.0.1:{servers.http_proxy}"
        return [f"HTTP_PROXY=http://{proxy}", f"https_proxy={proxy}", "no_proxy=.example, 0.0.0.0/8"]

    compare(consul, tmp_path, WITH_SYSTEM_CAS | (IPV6 if has_ipv6() else {}), environment)


def test_checks_use_the_agents_certificates_as_consul_does(consul: str, tmp_path: Path) -> None:
    def environment(servers: Servers) -> list[str]:
        return [
            f"http_proxy=https://127.0.0.1:{servers.https_proxy}",
            f"HTTPS_PROXY=socks5://name:word@127.0.0.1:{servers.socks_proxy}",
        ]

    ca, own = tmp_path / "ca.pem", tmp_path / "own.pem"
    ca.write_text(AGENTS_CA.pem)
    own.write_text(AGENTS_CA.issue(common_name="agent"))
    files = {"ca_file": str(ca), "cert_file": str(own), "key_file": str(own)}
    compare(
        consul, tmp_path, WITH_AGENT_TLS, environment, enable_agent_tls_for_checks=True, tls={"internal_rpc": files}
    )
