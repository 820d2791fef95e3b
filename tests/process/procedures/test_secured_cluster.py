"""The procedures of docs/tutorial/secured.md, on loopback. Each host's file system is a folder."""

from __future__ import annotations

import json
import re
import shutil
import signal
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyconsul_cli.secured import SecuredFolder
from tests.kit.processes import AddressBlock, AgentProcess, closing_agents, wait_for
from tests.process.procedures.bystander import HTTPS_PORT, KINDS, RULES, WRITE, Bystander
from tests.process.procedures.configured_cluster import SERVER_RESTART
from tests.process.procedures.page import Procedure

pytestmark = [pytest.mark.access_control, pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(900)]

PAGE = "tutorial/secured.md"
DOWNTIME = "requests and DNS fail, and locks can be lost"


class Site:
    """The page's three servers and its client agent, and the operator's machine."""

    def __init__(self, folder: Path, block: AddressBlock) -> None:
        self.folder, self.block, self.secured = folder, block, folder / "secured"
        self.agents: list[AgentProcess] = []
        *self.servers, self.client = (self.new_host(f"docker{n}", block.address(n)) for n in (1, 2, 3, 4))
        self.addresses = {f"192.168.10.{80 + n}": agent.address for n, agent in enumerate(self.agents)}
        self.program_token = ""

    def new_host(self, name: str, address: str) -> AgentProcess:
        agent = AgentProcess(name, address, self.folder / f"host{len(self.agents)}", [])
        agent.arguments = [f"-config-dir={settings_of(agent)}", f"-data-dir={agent.data_dir}", "-retry-interval=1s"]
        self.agents.append(agent)
        return agent

    def page(self, heading: str) -> Procedure:
        return Procedure(PAGE, heading, self.folder, self.addresses)

    @contextmanager
    def watched(self, heading: str) -> Iterator[tuple[Procedure, Bystander]]:
        with self.page(heading) as page:
            bystander = Bystander(self.client, page, self.program_token)
            bystander.use_https(self.secured / "ca.pem")
            with bystander:
                yield page, bystander

    def environ(self, agent: AgentProcess) -> dict[str, str]:
        return SecuredFolder.open(self.secured).environ(agent.name)

    def pyconsul(self, arguments: str, at: AgentProcess | None = None) -> str:
        """For what the page leaves to the reader."""
        shell = self.page("Audit the cluster")
        shell.environment |= self.environ(at or self.servers[-1])
        done = shell.shell(f"pyconsul {arguments}")
        assert done.returncode == 0, done
        return done.stdout

    def copy(self, text: str) -> None:
        """Does what the scp commands in the text would."""
        copies = re.findall(r"scp (?:-r )?(\S+) root@(\S+):/(\S*)", text)
        assert copies
        for source, address, target in copies:
            host = next(agent for agent in reversed(self.agents) if agent.address == address)
            path = self.folder / source
            (host.folder / target).mkdir(parents=True, exist_ok=True)
            if path.is_dir():
                shutil.copytree(path, host.folder / target / path.name, dirs_exist_ok=True)
            else:
                shutil.copy(path, host.folder / target)

    def wait_for_voters(self) -> None:
        def vote(at: AgentProcess) -> bool:
            peers = re.findall(r"(?m)^(\S+) +\S+ +(\S+):8300 +\w+ +true", self.pyconsul("operator raft list-peers", at))
            return set(peers) == {(server.name, server.address) for server in self.servers}

        for server in self.servers:
            wait_for(f"{server.name} knows that all servers vote", lambda: vote(server), 120)  # noqa: B023


def settings_of(agent: AgentProcess) -> Path:
    return agent.folder / "etc/pyconsul.d"


def test_a_cluster_is_secured_and_maintained_with_only_the_named_interruptions(tmp_path: Path) -> None:
    with AddressBlock() as block, closing_agents((site := Site(tmp_path, block)).agents):
        start_unsecured(site)
        site.client.kv_put("before", b"1")
        with site.page("Secure an existing cluster") as page, Bystander(site.client, page) as bystander:
            bystander.allow(KINDS, f"is down from step 2 until step 5: {DOWNTIME}", steps=(2, 3, 4, 5))
            install_new_folder(site, bystander)
            bystander.step(4)
            connect(site, bystander)
            bystander.step(5)
            page.says("Register each service again with a token")
            bystander.register()
        with site.watched("Replace certificates and keys") as (page, bystander):
            renew_and_rotate(site, page)
            replace_token(site, page, bystander)
            with bystander.allowing(KINDS, DOWNTIME):
                replace_everything(site, page, bystander)
        replace_server(site, site.servers[0], "docker1", block.address(5), is_dead=True)
        replace_server(site, site.servers[1], "docker6", site.servers[1].address, is_dead=False)
        assert site.pyconsul("kv get before") == "1\n"


def start_unsecured(site: Site) -> None:
    for agent in site.agents:
        settings = {"node_name": agent.name, "bind_addr": agent.address, "client_addr": agent.address}
        role = {"server": True, "bootstrap_expect": 3} if agent in site.servers else {}
        settings_of(agent).mkdir(parents=True)
        joining = {"retry_join": [server.address for server in site.servers]}
        (settings_of(agent) / "old.json").write_text(json.dumps(settings | role | joining))
        agent.start()
    wait_for("all vote", lambda: len(site.client.voters()) == 3)
    wait_for("all are registered", lambda: len(site.client.healthy_nodes()) == 4)


def install_new_folder(site: Site, bystander: Bystander) -> None:
    """Steps 1 to 3 for an existing cluster."""
    bystander.step(1)
    with site.page("Create the cluster") as create:
        create.leave_out("pyconsul agent", because="the hosts' /etc are folders")
        create.leave_out("ssh", because="there is no systemd")
        copies = create.run("pyconsul secure secured")
        for path in ("etc/pyconsul.d root", "pyconsul.service.d", "pyconsul.sh"):
            assert create.command(path) in copies
    bystander.step(2)
    for agent in site.agents:
        agent.signal(signal.SIGTERM)
    for agent in site.agents:
        agent.wait_exit()
        shutil.rmtree(settings_of(agent))
    site.copy(copies)
    for server in site.servers:
        server.start(wait=False)
    site.wait_for_voters()
    bystander.step(3)
    with site.page("Add a host") as add:
        site.copy(add.run("pyconsul secure"))
    site.client.start(wait=False)
    wait_for("the client agent is served", lambda: site.client.name in site.pyconsul("catalog nodes", site.client))
    bystander.use_https(site.secured / "ca.pem")


def connect(site: Site, bystander: Bystander) -> None:
    with site.page("Connect to the cluster") as page:
        page.run("use.sh")
        page.placeholders["1c4d5bd7-…"] = (site.secured / "operator.token").read_text().strip()
        page.placeholders['key_prefix "app/" { policy = "write" }'] = RULES
        page.run("export")
        assert site.client.name in page.run("members")
        page.run("policy create")
        [site.program_token] = re.findall(r"SecretID: +(\S+)", page.run("token create"))
        bystander.token = site.program_token
        page.says("let everybody read nodes and services")
    acls = Procedure("reference/access-control.md", "Enabling ACLs", site.folder)
    acls.environment |= site.environ(site.client)
    acls.step = 5
    acls.run("policy create")
    with Procedure("reference/dns.md", "With ACLs", site.folder) as dns:
        dns.environment = acls.environment
        dns.run("token update")


def renew_and_rotate(site: Site, page: Procedure) -> None:
    def presented() -> set[str]:
        return {ssl.get_server_certificate((agent.address, HTTPS_PORT)) for agent in site.agents}

    page.leave_out("systemctl reload", because="it is for files that the agent's user cannot read")
    before = presented()
    site.copy(page.run("-renew"))
    wait_for("all agents have new certificates", lambda: not before & presented())
    rotate(site, page)


def rotate(site: Site, page: Procedure) -> None:
    site.copy(page.run("-rotate"))
    key = SecuredFolder.open(site.secured).cluster.gossip_key
    assert set(re.findall(r"(\S+) \[\d", site.pyconsul("keyring -list"))) == {key}


def replace_token(site: Site, page: Procedure, bystander: Bystander) -> None:
    old = json.loads(site.pyconsul("acl token read -self -format=json"))["AccessorID"]
    page.environment |= site.environ(site.client)
    [new] = re.findall(r"SecretID: +(\S+)", page.run("token create"))
    (site.folder / page.span("operator.token")).write_text(new)
    for file in site.folder.rglob(page.span("secured.hcl")):
        file.write_text(re.sub(f".*{page.span('initial_management')}.*", "", file.read_text()))
    for server in site.servers:
        with bystander.allowing([WRITE], SERVER_RESTART):
            server.terminate()
            server.start(wait=False)
            site.wait_for_voters()
    site.pyconsul(f"acl token delete -accessor-id {old}")


def replace_everything(site: Site, page: Procedure, bystander: Bystander) -> None:
    page.says("Follow steps 1 to 3 for an existing cluster with a new folder")
    old = json.loads(site.pyconsul("acl token read -self -format=json"))["AccessorID"]
    shutil.rmtree(site.secured)
    install_new_folder(site, bystander)
    rotate(site, page)
    site.pyconsul(f"acl token delete -accessor-id {old}")


def replace_server(site: Site, old: AgentProcess, name: str, address: str, is_dead: bool) -> None:
    with site.watched("Replace a host") as (page, bystander):
        page.placeholders |= {"docker3": old.name, "docker3=192.168.10.90": f"{name}={address}"}
        bystander.step(1)
        with bystander.allowing([WRITE], SERVER_RESTART):
            if is_dead:
                page.leave_out("pyconsul leave", because="the host is dead")
                old.kill9()
            else:
                site.pyconsul(page.command("pyconsul leave").removeprefix("pyconsul "), old)
                old.wait_exit()
        site.servers.remove(old)
        bystander.step(2)
        copies = page.run("-remove")
        bystander.step(3)
        page.run("use.sh")
        page.run("force-leave")
        bystander.step(4)
        site.servers.append(new := site.new_host(name, address))
        site.copy(copies)
        new.start(wait=False)
        site.wait_for_voters()
