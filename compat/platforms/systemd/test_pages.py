"""The manual's steps and the program's printed commands on booted hosts."""

import json
import re
from pathlib import Path

import pytest

from compat.downloads import BOOTED_SUITES
from compat.platforms.systemd.hosts import FIRST_STEPS, PAGE, Host, booted_hosts, install_one_file
from tests.kit.processes import wait_for
from tests.support.packages import built
from tests.support.procedure import Procedure, code_in

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

THREE = ("bookworm", "trixie", "bookworm")
NOWHERE = Path()
"""The pages' commands run on the hosts."""
IS_HEALTHY = "pyconsul operator autopilot state | grep -E '^ *Failure Tolerance: +1$'"
LATE_DISK = """
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'until [ -e /run/disk ]; do sleep 0.2; done; grep attached /run/disk'
"""
BEFORE_235 = "(Configuration|State)Directory(Mode)?|LockPersonality|Protect(Clock|Hostname|KernelLogs)|RestrictSUIDSGID"
IGNORED = {
    219: f"({BEFORE_235}|StartLimitIntervalSec|DynamicUser|ReadWritePaths|Protect(ControlGroups|Kernel.*)"
    "|Restrict(Namespaces|Realtime))=|ProtectSystem=strict|Exec[A-Za-z]*=-?[+!]",
    232: f"({BEFORE_235}|RestrictNamespaces)=",
    237: "(Protect(Clock|Hostname|KernelLogs)|RestrictSUIDSGID)=",
}
"""The beginnings of the lines that the systemd of CentOS 7, Debian 9 and Ubuntu 18.04 ignores."""


def follow(host: Host, page: Procedure, *commands: str) -> None:
    for words in commands:
        host.run(page.command(words))


def reboot_all(hosts: list[Host]) -> None:
    for host in hosts:
        host.shut_down()
    for host in hosts:
        host.boot()


def copy_and_start(admin: Host, printed: str, *hosts: Host) -> None:
    """As ``secure`` has printed it."""
    admin.run("\n".join(re.findall(r"(?m)^ +((?:scp|ssh) .*)", printed)))
    [start] = re.findall(r"(?m)^Then .*: +(systemctl .*)", printed)
    for host in hosts:
        host.run(start)


def test_three_servers_set_up_as_documented_have_valid_configs_and_keep_data_after_a_reboot() -> None:
    """One has the package, and two the one file."""
    with booted_hosts(*THREE) as hosts:
        for host in hosts:
            addresses = {"10.0.0.1": host.address, "10.0.0.2": hosts[0].address}
            page = Procedure(PAGE, FIRST_STEPS, NOWHERE, addresses)
            if host is hosts[0]:
                host.install(built("deb"))
            else:
                install_one_file(host)
            host.write("/etc/pyconsul.d/ssh.hcl", 'check { name = "unit" os_service = "ssh.service" interval = "1s" }')
            follow(host, page, "mkdir", "echo", "daemon-reload", "enable")
            follow(host, Procedure("operate/upgrading.md", "Steps", NOWHERE), "validate")
        hosts[0].wait_for("pyconsul kv put kept 1")
        hosts[0].wait_for(IS_HEALTHY)
        reboot_all(hosts)
        for host in hosts:
            host.wait_for_data()
        hosts[0].wait_for("pyconsul watch -type=checks -state=passing | grep -c 'Name.*\"unit\"' | grep -x 3")


def test_secured_cluster_keeps_serving_its_data_after_certificate_renewal_and_a_reboot() -> None:
    """The first host is set up by the page's lines, and the others by the printed ones. The folder is kept secret."""
    modes = "stat -c '%a %U %n' / /etc /etc/systemd /etc/systemd/system /etc/profile.d"
    with booted_hosts(*THREE) as hosts:
        admin = hosts[0]
        admin.may_ssh_to(*hosts)
        for host in hosts:
            host.install(built("deb"))
        before = [host.run(modes) for host in hosts]
        page = Procedure("operate/secured.md", "Create the cluster", NOWHERE)
        printed = admin.run(page.command("pyconsul secure"))
        admin.run("chmod -R go= secured")
        admin.run("\n".join(code.text for code in code_in(page.text) if code.text.startswith(("scp ", "ssh "))))
        assert admin.property("ActiveState") == "active"
        copy_and_start(admin, re.sub(f".*{re.escape(admin.address)}.*", "", printed), *hosts[1:])
        assert [host.run(modes) for host in hosts] == before
        admin.wait_for(". secured/use.sh; pyconsul kv put kept 1")
        admin.wait_for(f". secured/use.sh; {IS_HEALTHY}")

        admin.run("\n".join(re.findall(r"(?m)^ +(scp .*)", admin.run("pyconsul secure secured -renew"))))
        token = admin.run("cat secured/operator.token")
        for host in hosts:
            host.run("systemctl reload pyconsul")
            follow(host, Procedure("operate/upgrading.md", "Steps", NOWHERE), "validate")
        reboot_all(hosts)
        for host in hosts:
            host.wait_for(f"CONSUL_HTTP_TOKEN={token} bash -lc 'pyconsul kv get kept' | grep -x 1")


def test_the_unit_of_the_snapshot_agent_saves_secret_backups_of_a_secured_server_and_outlives_a_crash() -> None:
    unit, folder = "pyconsul-snapshots", "/var/lib/pyconsul-snapshots"
    with booted_hosts("bookworm") as [host]:
        host.install(built("deb"))
        host.may_ssh_to(host)
        copy_and_start(host, host.run(f"pyconsul secure secured -host docker1={host.address}"), host)
        host.wait_for(". secured/use.sh; pyconsul kv put kept 1")
        host.write("rules.hcl", Procedure("operate/backups.md", "Regular snapshots", NOWHERE).configuration())
        host.run(". secured/use.sh; pyconsul acl policy create -name backups -rules @rules.hcl")
        token = host.run(". secured/use.sh; pyconsul acl token create -policy-name backups -format json")
        secret = {"SECRET": json.loads(token)["SecretID"]}
        with Procedure("operate/backups.md", "As a systemd service", NOWHERE, secret) as page:
            host.write(page.span(f"{unit}.service"), page.configuration("[Unit]"))
            host.write(page.span(f"{unit}.env"), page.configuration("SECRET"))
            follow(host, page, "systemctl enable")
        host.wait_for(f"pyconsul snapshot inspect {folder}/*.snap")
        assert host.run(f"stat -c '%a %U' {folder}") == "700 pyconsul"

        host.run(f"systemctl kill --signal=KILL {unit}")
        wait_for("systemd has restarted it", lambda: host.property("NRestarts", unit) == "1")
        host.reboot()
        host.wait_for(f"systemctl is-active {unit}")


@pytest.mark.storage
@pytest.mark.parametrize("suite", BOOTED_SUITES)
def test_a_server_never_starts_without_the_disk_that_its_data_was_moved_to(suite: str) -> None:
    """A directory stands in for the disk, and a unit for its device."""
    with booted_hosts(suite) as [host]:
        host.install(built("deb"))
        host.serve()
        host.run("mkdir /disk")
        page = Procedure(PAGE, "Move the data to a larger disk", NOWHERE, {"/dev/sdb1": "--bind /disk"})
        follow(host, page, "/dev/sdb1 /mnt", "stop", "cp ", "umount", "mv ", "mkdir", "/dev/sdb1 /var", "start", "rm ")
        host.wait_for_data()
        page.says("Add the mount to `/etc/fstab`")
        host.write("/etc/fstab", "/disk /var/lib/private/pyconsul none bind,nofail,x-systemd.requires=disk.service\n")
        host.write("/etc/systemd/system/disk.service", LATE_DISK)

        host.reboot(until="network-online.target")
        assert host.property("ActiveState") == "inactive"
        host.run("echo attached >/run/disk")
        host.wait_for_data()

        host.reboot(until="network-online.target")
        host.run("echo timed out >/run/disk")
        host.wait_for("systemctl is-active multi-user.target")
        assert host.property("ActiveState") == "inactive"
        page.says("systemd gives up waiting, start the service yourself")
        host.run("echo attached >/run/disk; systemctl start pyconsul")
        host.wait_for_data()


@pytest.mark.parametrize("version", IGNORED)
def test_secured_agent_runs_without_the_unit_directives_that_old_systemd_ignores(version: int) -> None:
    """Its address comes late, so that its first starts fail."""
    with booted_hosts("bookworm") as [host]:
        install_one_file(host)
        host.may_ssh_to(host)
        with Procedure(PAGE, "systemd before version 239", NOWHERE) as page:
            follow(host, page, "install", "mkdir", "printf")
        printed = host.run(f"pyconsul secure secured -host docker1={host.address}")
        host.run(
            f"find secured /etc/systemd -type f -path '*/pyconsul.service*' | xargs sed -Ei '/^({IGNORED[version]})/d'"
        )
        copy_and_start(host, printed, host)
        host.wait_for(". secured/use.sh; pyconsul kv put kept 1")
        host.run("systemctl reload pyconsul")

        host.run("echo DefaultStartLimitIntervalSec=1h >>/etc/systemd/system.conf; systemctl daemon-reexec")
        host.lose_address()
        assert host.attempt("systemctl restart pyconsul").returncode != 0
        wait_for("it has failed more often than the default limit allows", lambda: int(host.property("NRestarts")) > 6)
        host.run("systemctl start systemd-networkd")
        host.wait_for(". secured/use.sh; pyconsul kv get kept")
        host.reboot()
        host.wait_for(". secured/use.sh; pyconsul kv get kept")


@pytest.mark.parametrize("suite", BOOTED_SUITES)
def test_logged_chown_command_repairs_the_data_dir_after_the_agent_ran_as_root(suite: str) -> None:
    with booted_hosts(suite) as [host]:
        host.install(built("deb"))
        host.serve()
        log = host.run("""
            systemctl stop pyconsul
            $(systemctl cat pyconsul | sed -n s/^ExecStart=//p) &
            pyconsul ready -wait=2m
            pyconsul services register -name=web
            kill $!
            wait""")
        assert host.attempt("systemctl start pyconsul").returncode != 0
        [remedy] = re.findall('remedy="(chown .*?)"', log)
        host.run(f"{remedy}; systemctl restart pyconsul")
        host.wait_for_data()
        host.wait_for("pyconsul catalog services | grep -x web")


def test_documented_steps_let_the_service_read_its_tls_key_and_create_its_log_and_socket() -> None:
    tls, service = Procedure("operate/tls.md", "HTTPS", NOWHERE), Procedure(PAGE, FIRST_STEPS, NOWHERE)
    with booted_hosts("bookworm") as [host]:
        host.install(built("deb"))
        host.run(f"mkdir /etc/consul; cd /etc/consul; {tls.command('ca create')}; {tls.command('create -server')}")
        follow(host, tls, "chown")
        host.write("/etc/pyconsul.d/tls.hcl", tls.configuration())
        lines = "\n".join(["[Service]", service.span("LogsDirectory"), service.span("RuntimeDirectory")])
        host.write("/etc/systemd/system/pyconsul.service.d/override.conf", lines)
        logs, run = service.span("/var/log"), service.span("/run")
        host.serve(f"""log_file = "{logs}/" pid_file = "{run}/pid"
            addresses {{ http = "127.0.0.1 unix://{run}/http" }}""")
        host.reboot()
        host.wait_for(f"pyconsul kv get -http-addr=unix://{run}/http kept")
        host.run(f"""test -s {run}/pid; grep 'agent running' {logs}/*.log; cd /etc/consul
            pyconsul members -http-addr=https://localhost:8501 -ca-file=consul-agent-ca.pem \
                -client-cert=dc1-server-consul-0.pem -client-key=dc1-server-consul-0-key.pem""")
        assert host.run("stat -c %a /etc/consul/dc1-server-consul-0-key.pem") == "600"


def test_single_file_executable_runs_as_the_consul_service_unit() -> None:
    with booted_hosts("bookworm") as [host], Procedure(PAGE, "consul.service", NOWHERE) as page:
        host.put(built("bundle"), "/root/pyconsul")
        follow(host, page, "cp ", "useradd", "systemd -consul", "daemon-reload")
        host.run("install -d -o consul /disk /data")
        host.write("/etc/consul.d/a.hcl", 'server = true bootstrap = true bind_addr = "127.0.0.1" data_dir = "/data"')
        host.write("/etc/fstab", "/disk /data none bind,noauto\n")
        wait = page.span("RequiresMountsFor").replace("DIR", "/data")
        host.write("/etc/systemd/system/consul.service.d/override.conf", f"[Unit]\n{wait}")
        follow(host, page, "daemon-reload", "enable")
        host.wait_for("consul kv put kept 1")
        host.reboot()
        host.wait_for("consul kv get kept")
        host.run("test -d /disk/raft")
