"""Upgrades, rollbacks and removals on a booted host, while its service runs."""

from pathlib import Path

import pytest

from compat import downloads
from compat.platforms.systemd.hosts import Host, booted_hosts, install_one_file
from pyconsul.docker_network.installation import SERVICE
from pyconsul.version import VERSION
from tests.releases.released import RELEASES
from tests.support.packages import built
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.slow, pytest.mark.storage, pytest.mark.timeout(900)]

LAST = RELEASES[-1]
DATA = "/var/lib/private/pyconsul"
CHECK = 'check { name = "unit" os_service = "ssh.service" interval = "1s" }'
CHECK_PASSES = "pyconsul watch -type=checks -state=passing | grep '\"unit\"'"
IDENTITY = f"readlink /var/lib/pyconsul; stat -c %d:%i {DATA}; cat {DATA}/node-id"


def serve_with_a_dynamic_user(host: Host) -> None:
    """With the last release's package."""
    host.install(downloads.released_deb())
    host.run("sed -i /^pyconsul:/d /etc/{passwd,group,shadow,gshadow}")
    host.serve(CHECK)


def wait_until_serving(host: Host, version: str) -> None:
    host.wait_for_data()
    host.wait_for(f"pyconsul members -detailed | grep -F pyconsul={version}")
    host.wait_for(CHECK_PASSES)


@pytest.mark.parametrize("has_a_disk", [False, True], ids=["no disk", "mounted disk"])
@pytest.mark.parametrize("suite", downloads.BOOTED_SUITES)
def test_package_upgrade_and_rollback_keep_the_data_and_the_node_identity(suite: str, has_a_disk: bool) -> None:
    """A private file was given to the dynamic user, and ``data_dir`` names a directory that is not in use."""
    with booted_hosts(suite) as [host]:
        if has_a_disk:
            host.write("/etc/fstab", f"/disk {DATA} none bind,nofail\n")
            host.run(f"install -d -m 700 /disk /var/lib/private {DATA}; systemctl daemon-reload; mount {DATA}")
        serve_with_a_dynamic_user(host)
        host.write("/etc/pyconsul.d/private.hcl", 'data_dir = "/srv/unused"')
        host.run("chown pyconsul /etc/pyconsul.d/private.hcl; chmod 600 /etc/pyconsul.d/private.hcl")
        identity = host.run(IDENTITY)

        assert "user" not in host.install(built("deb"))  # no warning
        wait_until_serving(host, VERSION)
        host.run("grep ^pyconsul: /etc/passwd; pyconsul kv put new 2")
        host.reboot()
        wait_until_serving(host, VERSION)
        assert host.run(IDENTITY) == identity

        host.install(downloads.released_deb())
        wait_until_serving(host, LAST.version)
        host.reboot()
        wait_until_serving(host, LAST.version)
        assert (host.run("pyconsul kv get new"), host.run(IDENTITY)) == ("2", identity)


def test_upgrade_from_a_dynamic_user_keeps_the_service_working_if_restarts_are_forbidden() -> None:
    with booted_hosts("bookworm") as [host]:
        serve_with_a_dynamic_user(host)
        process = host.property("MainPID")
        host.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
        host.run("chmod +x /usr/sbin/policy-rc.d")
        host.install(built("deb"))
        host.run("systemctl reload pyconsul; pyconsul kv put new 2")
        assert host.property("MainPID") == process
        host.run("systemctl restart pyconsul")
        wait_until_serving(host, VERSION)


@pytest.mark.parametrize("suite", downloads.BOOTED_SUITES)
def test_single_file_install_keeps_its_data_when_the_system_user_is_added_later(suite: str) -> None:
    with booted_hosts(suite) as [host]:
        host.put(built("bundle"), "/usr/bin/pyconsul")
        host.run("pyconsul systemd >/etc/systemd/system/pyconsul.service")
        host.serve(CHECK)
        identity = host.run(IDENTITY)
        steps = Procedure("operate/upgrading.md", "Steps", Path())
        host.write("/etc/pyconsul.d/data.hcl", steps.span("data_dir"))
        host.run(steps.command("validate"))
        page = Procedure("../OLDER_RELEASES.md", "Coming from 0.5.0 or earlier", Path())
        page.says("Stop the agent")
        host.run("systemctl stop pyconsul")
        page.says("Add the user and write the new unit, as in a new installation")
        install_one_file(host)
        host.run(f"{page.command('daemon-reload')}; systemctl start pyconsul")
        wait_until_serving(host, VERSION)
        assert host.run(IDENTITY) == identity


def test_package_update_restarts_a_running_network_plugin_and_a_purge_keeps_the_data() -> None:
    """Docker is installed, but does not run."""
    page = Procedure("tutorial/install.md", "The Debian package", Path())
    with booted_hosts("bookworm") as [host]:
        serve_with_a_dynamic_user(host)
        host.write("/etc/docker/daemon.json", '{"dns": ["192.0.2.1"]}')
        host.run("ln -s true /usr/bin/dockerd; pyconsul docker-network install -yes -encrypt=false")
        process = host.property("MainPID", SERVICE)
        host.install(built("deb"))
        assert host.property("MainPID", SERVICE) not in ("0", process)
        host.run(f"systemctl stop {SERVICE}")
        host.install(built("deb"))
        assert host.property("MainPID", SERVICE) == "0"

        host.run(f"{page.command('uninstall')} -yes; {page.span('apt purge')} --yes")
        host.reboot()
        assert "pyconsul" not in host.run("systemctl list-units --all; cat /etc/docker/daemon.json")
        host.install(built("deb"))
        host.run("systemctl start pyconsul")
        wait_until_serving(host, VERSION)
        host.run(f"{page.span('apt purge')} --yes; {page.command('rm -r')}")
        assert not host.run(
            "find /etc /var/lib -name pyconsul -o -name 'pyconsul.*'; sed -n /pyconsul/p /etc/passwd /etc/group"
        )
