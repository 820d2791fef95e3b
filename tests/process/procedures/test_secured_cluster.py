"""The procedures of docs/operate/secured.md, on loopback. Each host's file system is a folder."""

import json
import re
import shutil
import signal
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from pyconsul_cli import secured
from pyconsul_cli.secured import SecuredFolder
from tests.kit.processes import AddressBlock, AgentProcess, closing_agents, wait_for
from tests.process.procedures.bystander import HTTPS_PORT, KINDS, RULES, WRITE, Bystander
from tests.process.procedures.configured_cluster import SERVER_RESTART
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.access_control, pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(1500)]

PAGE = "operate/secured.md"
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
    def watched(self, page: Procedure) -> Iterator[Bystander]:
        with page:
            bystander = Bystander(self.client, page, self.program_token, self.servers[-1])
            bystander.use_https(self.secured / "ca.pem")
            with bystander:
                yield bystander

    def environ(self, agent: AgentProcess) -> dict[str, str]:
        return SecuredFolder.open(self.secured).environ(agent.name)

    def pyconsul(self, arguments: str, at: AgentProcess | None = None) -> str:
        """For what the page leaves to the reader."""
        done = self.attempt(f"pyconsul {arguments}", at)
        assert done.returncode == 0, done
        return done.stdout

    def attempt(self, script: str, at: AgentProcess | None = None) -> CompletedProcess[str]:
        shell = self.page("Audit the cluster")
        shell.environment |= self.environ(at or self.servers[-1])
        return shell.shell(script)

    def doctor(self, code: int, words: str) -> str:
        """Waits until it exits with this code, and says these words."""

        def said() -> str:
            done = self.attempt("pyconsul doctor")
            assert done.returncode == code and words in done.stdout, done
            return done.stdout

        return wait_for(f"doctor says {words!r}", said, 180)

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


def test_a_cluster_is_secured_and_maintained_with_only_the_documented_interruptions(tmp_path: Path) -> None:
    with AddressBlock() as block, closing_agents((site := Site(tmp_path, block)).agents):
        start_unsecured(site)
        site.client.kv_put("before", b"1")
        page = site.page("Secure an existing cluster")
        with page, Bystander(site.client, page, server=site.servers[-1]) as bystander:
            bystander.allow(KINDS, f"from step 2 until you have finished step 7: {DOWNTIME}", steps=range(2, 8))
            install_new_folder(site, bystander)
            page.leave_out("chown", because="the agents have no user of their own")
            bystander.step(5)
            rotate(site, page)
            bystander.step(6)
            connect(site)
            bystander.token = site.program_token
            bystander.step(7)
            page.says("Register each service again with a token")
            bystander.register()
        assert "DNS" not in site.doctor(0, "No problems found.")
        with site.watched(page := site.page("Renew the certificates")):
            renew(site, page)
        with site.watched(page := site.page("Replace the gossip key")):
            rotate(site, page)
        with site.watched(page := site.page("Replace the management token")) as bystander:
            replace_token(site, page, bystander)
        page = site.page("Replace everything after a break-in")
        with site.watched(page) as bystander, bystander.allowing(KINDS, DOWNTIME):
            replace_everything(site, page, bystander)
        assert site.pyconsul("catalog datacenters") == "paris\n"
        assert site.pyconsul("kv get before") == "1\n"


def test_a_secured_cluster_keeps_its_data_through_replacing_all_servers_and_a_restore(tmp_path: Path) -> None:
    with AddressBlock() as block, closing_agents((site := Site(tmp_path, block)).agents):
        start_secured(site)
        connect(site)
        site.pyconsul("kv put before 1")
        first, second, third = site.servers
        replace_dead_server(site, first)
        replace_running_server(site, second, "docker5", block.address(5))
        replace_running_server(site, third, "docker6", block.address(6))
        site.doctor(0, "No problems found.")
        site.pyconsul("snapshot save backup.snap")
        dead = site.servers.pop(0)
        dead.kill9()
        site.doctor(2, f"1. The server {dead.name} has left, or was removed")
        refusal = site.attempt("pyconsul secure secured -rotate").stderr
        assert site.attempt("\n".join(re.findall(r"(?m)^    (pyconsul .*)", refusal))).returncode == 0
        site.copy(site.pyconsul("secure secured -rotate"))
        site.doctor(2, "1. The cluster has two servers")
        add_server(site, "docker7", block.address(7))
        site.doctor(0, "No problems found.")
        rebuild(site)
        assert site.pyconsul("kv get before") == "1\n"
        site.doctor(0, "No problems found.")


def test_the_renew_command_that_doctor_prints_fixes_expiring_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with AddressBlock() as block, closing_agents((site := Site(tmp_path, block)).agents):
        start_secured(site)
        site.pyconsul("kv put before 1")
        site.doctor(0, "No problems found.")
        monkeypatch.setattr(secured, "CERTIFICATE_DAYS", 5)
        SecuredFolder.open(site.secured).renew()
        for agent in site.agents:
            shutil.copy(site.secured / agent.name / "etc/pyconsul.d/tls/agent.pem", settings_of(agent) / "tls")
        [command] = set(re.findall(r"Run pyconsul (secure DIR -renew),", site.doctor(2, "4. The certificate of")))
        site.copy(site.pyconsul(command.replace("DIR", "secured")))
        site.doctor(0, "No problems found.")
        assert site.pyconsul("kv get before") == "1\n"
        assert not any("RPC connection refused" in server.log() for server in site.servers)


def start_secured(site: Site) -> None:
    site.copy(create_folder(site))
    start_servers(site)
    with site.page("Check that it works") as page:
        page.run("use.sh")
        wait_for("the page's members are listed", lambda: page.run("members"))
    with site.page("Audit the cluster") as page:
        page.environment |= site.environ(site.servers[0])
        wait_for("doctor prints what the page shows", lambda: page.run("doctor"), 180)
    add_client(site)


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


def create_folder(site: Site, datacenter: str = "") -> str:
    """Returns the commands that copy the files."""
    with site.page("Create the cluster") as create:
        create.leave_out("pyconsul agent", because="the hosts' /etc are folders")
        create.leave_out("ssh", because="there is no systemd")
        if datacenter:
            create.placeholders["secured -host docker1"] = f"secured -datacenter {datacenter} -host docker1"
        copies = create.run("pyconsul secure secured")
        for path in ("etc/pyconsul.d root", "pyconsul.service.d", "pyconsul.sh"):
            assert create.command(path) in copies
    return copies


def start_servers(site: Site) -> None:
    """They have their files."""
    for server in site.servers:
        server.start(wait=False)
    site.wait_for_voters()


def add_client(site: Site) -> None:
    with site.page("Add a host") as add:
        site.copy(add.run("pyconsul secure"))
    site.client.start(wait=False)
    wait_for("the client agent is served", lambda: site.client.name in site.pyconsul("catalog nodes", site.client))


def install_new_folder(site: Site, bystander: Bystander, datacenter: str = "") -> None:
    """Steps 1 to 4, which are the same for an existing cluster and after a break-in."""
    bystander.step(1)
    copies = create_folder(site, datacenter)
    bystander.step(2)
    for agent in site.agents:
        agent.signal(signal.SIGTERM)
    for agent in site.agents:
        agent.wait_exit()
        shutil.rmtree(settings_of(agent))
    bystander.step(3)
    site.copy(copies)
    start_servers(site)
    bystander.step(4)
    add_client(site)
    bystander.use_https(site.secured / "ca.pem")


def connect(site: Site) -> None:
    with site.page("Connect to the cluster") as page:
        page.run("use.sh")
        page.placeholders["1c4d5bd7-…"] = (site.secured / "operator.token").read_text().strip()
        page.placeholders['key_prefix "app/" { policy = "write" }'] = RULES
        page.run("export")
        assert site.client.name in page.run("members")
        page.run("policy create")
        [site.program_token] = re.findall(r"SecretID: +(\S+)", page.run("token create"))
    give_dns_a_token(site)


def give_dns_a_token(site: Site) -> None:
    with site.page("Let DNS find services") as page:
        page.environment |= site.environ(site.client)
        site.copy(page.run("-dns"))
    for agent in (*site.servers, site.client):
        site.pyconsul("reload", agent)


def renew(site: Site, page: Procedure) -> None:
    def presented() -> set[str]:
        return {ssl.get_server_certificate((agent.address, HTTPS_PORT)) for agent in site.agents}

    page.leave_out("systemctl reload", because="it is for files that the agent's user cannot read")
    before = presented()
    site.copy(page.run("-renew"))
    wait_for("all agents have new certificates", lambda: not before & presented())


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
    own_programs = "programs that use that server as their agent are interrupted"
    for server in site.servers:
        with bystander.allowing([WRITE], SERVER_RESTART), bystander.allowing(KINDS, own_programs, at=server):
            server.terminate()
            server.start(wait=False)
            site.wait_for_voters()
    assert page.span("Initial Management Token") in delete_token(page, old)


def delete_token(page: Procedure, accessor: str) -> str:
    """Returns the token's entry in the list."""
    [entry] = [each for each in page.run("token list").split("\n\n") if accessor in each]
    page.placeholders["ID"] = accessor
    page.run("token delete")
    return entry


def replace_everything(site: Site, page: Procedure, bystander: Bystander) -> None:
    """The new folder also renames the datacenter."""
    page.says("Move the folder `secured` aside. Generate and install a new one, by steps 1 to 4")
    old = json.loads(site.pyconsul("acl token read -self -format=json"))["AccessorID"]
    shutil.rmtree(site.secured)
    install_new_folder(site, bystander, "paris")
    give_dns_a_token(site)
    rotate(site, page)
    page.run("use.sh")
    delete_token(page, old)


def add_server(site: Site, name: str, address: str) -> None:
    start_new_server(site, name, address, site.pyconsul(f"secure secured -host {name}={address}", site.client))


def start_new_server(site: Site, name: str, address: str, copies: str) -> None:
    site.servers.append(new := site.new_host(name, address))
    site.copy(copies)
    assert "bootstrap_expect" not in (settings_of(new) / "secured.hcl").read_text()
    new.start(wait=False)
    site.wait_for_voters()


def replace_running_server(site: Site, old: AgentProcess, name: str, address: str) -> None:
    page = site.page("Replace a host")
    page.placeholders |= {"docker3": old.name, "docker5": name, "192.168.10.84": address}
    page.environment |= site.environ(old)
    with site.watched(page) as bystander:
        bystander.step(1)
        start_new_server(site, name, address, page.run("-host"))
        bystander.step(2)
        assert name in page.run("list-peers")
        bystander.step(3)
        page.run("pyconsul leave")
        page.leave_out("systemctl", because="there is no systemd")
        assert old.wait_exit() == 0
        bystander.step(4)
        remove_server(site, page, old)
        site.wait_for_voters()


def replace_dead_server(site: Site, old: AgentProcess) -> None:
    """The new server has the same name and address."""
    page = site.page("Replace a host")
    page.placeholders |= {"docker3": old.name, "docker5": old.name, "192.168.10.84": old.address}
    page.environment |= site.environ(old)
    old.kill9()
    wait_for("the client agent is served", lambda: site.pyconsul("kv put served 1", site.client))
    with site.watched(page) as bystander:
        page.says("If the old host is dead, do steps 4 and 5 first, and skip step 3")
        for command in ("pyconsul leave", "systemctl"):
            page.leave_out(command, because="the old host is dead")
        bystander.step(4)
        remove_server(site, page, old)
        bystander.step(1)
        start_new_server(site, old.name, old.address, page.run("-host"))
        bystander.step(2)
        assert old.name in page.run("list-peers")


def remove_server(site: Site, page: Procedure, old: AgentProcess) -> None:
    site.servers.remove(old)
    [printed] = re.findall(r"run: (pyconsul force-leave .*)", page.run("-remove"))
    page.run("use.sh")
    done = page.shell(printed)
    assert done.returncode == 0, done


def rebuild(site: Site) -> None:
    """All servers lose their data."""
    for server in site.servers:
        server.kill9()
    for server in site.servers:
        shutil.rmtree(server.data_dir)
        server.start(wait=False)
    said = wait_for("doctor says why", lambda: re.search("waits until.*", site.attempt("pyconsul doctor").stdout))[0]
    [(heading, file)] = re.findall(r'"([^"]+)" in docs/(\S+\.md)', said)
    with Procedure(file, heading, site.folder) as page:
        page.environment |= site.environ(site.servers[0])
        for server in site.servers:
            server.terminate()
            (settings_of(server) / "found.hcl").write_text(f"{page.span('bootstrap_expect')} = 3")
            server.start(wait=False)
        bootstrap = page.command("acl bootstrap secured/")
        page.leave_out("pyconsul acl bootstrap", because="that is for a cluster without a folder")
        wait_for("ACLs are bootstrapped", lambda: page.shell(bootstrap).returncode == 0, 120)
        is_alive = re.compile(rf"{site.client.name} +\S+ +alive")
        wait_for("the client agent has joined", lambda: is_alive.search(page.run("members")), 180)
        page.run("restore")
        page.run("save")
