"""The Debian package on a booted host. Its unit protects the host, and leaves the agent all that it needs."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.platforms.systemd.hosts import Host, booted_hosts
from pyconsul.docker_network.installation import SERVICE, UNIT, changes_to_install
from tests.kit.processes import wait_for, wait_for_log
from tests.support.packages import built

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]  # the first test fetches a whole system

PASSING = "watch -type=checks -state=passing"
CONFIG = """
ports { dns = 53 }
enable_local_script_checks = true
checks = [
  { name = "writes" args = ["sh", "-c", "touch /tmp/here && ! ls /home"] interval = "1s" },
  { name = "unit" os_service = "ssh.service" interval = "1s" },
]
"""

CONSULS_PACKAGE = """
mkdir -p /root/consul/DEBIAN /root/consul/usr/bin /root/consul/etc/consul.d
cd /root/consul
printf 'Package: consul\\nVersion: 1.16.1\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' >DEBIAN/control
printf '/etc/consul.d/consul.hcl\\n/etc/consul.d/consul.env\\n' >DEBIAN/conffiles
echo 'data_dir = "/opt/consul"' >etc/consul.d/consul.hcl
touch usr/bin/consul etc/consul.d/consul.env
dpkg-deb --build . ../consul.deb
dpkg --install ../consul.deb
useradd --system --user-group consul
install -d -o consul /opt/consul
"""
"""Installs one with the same files and user."""
AFTER_AN_UPDATE = "/var/lib/dpkg/info/pyconsul.postinst configure 0.1.0"


@pytest.fixture(scope="module")
def booted() -> Iterator[Host]:
    with booted_hosts("bookworm") as [host]:
        host.install(built("deb"))
        host.write("/etc/systemd/system/pyconsul.service.d/impatient.conf", "[Service]\nWatchdogSec=10\n")
        host.serve(CONFIG)
        yield host


@pytest.fixture
def host(booted: Host) -> Host:
    """The service runs, and knows a key."""
    booted.run("systemctl restart pyconsul")
    booted.wait_for_data()
    return booted


def test_booted_test_host_cannot_write_the_real_machines_kernel_settings(booted: Host) -> None:
    assert booted.attempt("test -w /proc/sys/kernel/core_pattern").returncode == 1


def test_sandboxed_agent_runs_checks_binds_port_53_and_has_a_private_data_dir(host: Host) -> None:
    host.wait_for(f"pyconsul {PASSING} | grep '\"writes\"'")
    wait_for_log(lambda: host.run("journalctl --unit=pyconsul"), "Started DNS server: address=127.0.0.1:53")
    assert host.run("stat --format=%a /var/lib/private/pyconsul") == "700"


def test_os_service_check_passes_from_inside_the_units_sandbox(host: Host) -> None:
    """The system bus drops the connections of dynamic users."""
    host.wait_for(f"pyconsul {PASSING} | grep '\"unit\"'")


@pytest.mark.parametrize("number", ["SIGKILL", "SIGSTOP"], ids=["killed", "stuck"])
def test_systemd_restarts_a_killed_or_frozen_agent_with_its_data(host: Host, number: str) -> None:
    process = host.property("MainPID")
    host.run(f"systemctl kill --kill-who=main --signal={number} pyconsul")
    wait_for("it is there again", lambda: host.property("MainPID") not in ("0", process))
    host.wait_for_data()


def test_systemctl_reload_applies_new_configuration_without_a_kill_binary(host: Host) -> None:
    """Small systems have no program ``kill``."""
    host.write("/etc/pyconsul.d/web.hcl", 'service { name = "web" }')
    host.run("rm -f /usr/bin/kill; systemctl reload pyconsul")
    host.wait_for("pyconsul catalog services | grep -x web")


def test_network_plugin_unit_passes_arguments_with_special_characters_unchanged(host: Host, tmp_path: Path) -> None:
    """Whatever is in them."""
    words = ["", "it's 100%", 'say "x"', "$HOME ${HOME}", "a\\b\nc", ";", "%n", "ü", "a b"]
    python = ["/usr/lib/pyconsul/bin/python", "-I", "-S", "-c", "import json, sys; print(json.dumps(sys.argv[1:]))"]
    for change in changes_to_install(tmp_path, [*python, *words], lambda: "192.0.2.1"):
        change.make()
    host.write(f"/{UNIT}", (tmp_path / UNIT).read_text())
    assert f"/{UNIT}:" not in host.attempt(f"systemd-analyze verify /{UNIT}").stdout  # a line of it
    host.run(f"systemctl daemon-reload; systemctl start --no-block {SERVICE}")
    said = wait_for(
        "it has run", lambda: host.attempt(f"journalctl --unit={SERVICE} --output=cat --grep='^\\['").stdout
    )
    host.run(f"systemctl stop {SERVICE}")
    assert json.loads(said.splitlines()[0]) == [*words, "-resolve=true"]


def test_systemd_does_not_restart_the_agent_after_the_leave_command(host: Host) -> None:
    host.run("pyconsul leave")
    wait_for("it has ended", lambda: host.property("SubState") == "dead")
    assert host.property("Result") == "success"


def test_package_update_restarts_the_service_unless_policy_rc_d_forbids_it(host: Host) -> None:
    process = host.property("MainPID")
    host.wait_for(f'[ "$(pidof pyconsul)" = {process} ]')  # no check is being forked
    policy = "/usr/sbin/policy-rc.d"
    host.run(f"printf '#!/bin/sh\\nexit 101' >{policy}; chmod +x {policy}; {AFTER_AN_UPDATE}; rm {policy}")
    assert host.property("MainPID") == process
    host.run(AFTER_AN_UPDATE)
    assert host.property("MainPID") not in ("0", process)


def test_drop_in_deb_replaces_the_consul_package_and_keeps_its_config_and_user(booted: Host) -> None:
    """With its configuration, its variables and its user."""
    booted.run(f"""{CONSULS_PACKAGE}
        echo 'server = true  bootstrap = true  bind_addr = "127.0.0.1"  node_name = "kept"' >>/etc/consul.d/consul.hcl
        echo 'enable_local_script_checks = true' >>/etc/consul.d/consul.hcl
        echo 'check {{ name = "c" args = ["printenv", "COLOUR"] interval = "1s" }}' >>/etc/consul.d/consul.hcl
        echo COLOUR=turquoise >/etc/consul.d/consul.env
        systemctl stop pyconsul""")
    booted.install(built("deb-as-consul"))
    booted.run("systemctl start consul")
    process = booted.property("MainPID", "consul")
    booted.wait_for(f'[ "$(pidof consul)" = {process} ]')  # no check is being forked
    assert booted.run(f"cat /proc/{process}/cmdline").startswith("/usr/bin/consul\0agent\0")
    booted.wait_for(f"consul {PASSING} | grep turquoise")
    assert "kept" in booted.run("consul members").split()
    assert booted.run("stat --format=%U /opt/consul/raft") == "consul"

    booted.run(AFTER_AN_UPDATE)
    assert booted.property("MainPID", "consul") not in ("0", process)
    booted.run("dpkg --purge pyconsul-as-consul")
    assert booted.property("ActiveState", "consul") == "inactive"
    assert "kept" in booted.run("cat /etc/consul.d/consul.hcl")
