"""The container image in a real engine, with the commands that deployments of Consul give it."""

from __future__ import annotations

import itertools
import json
import re
import shlex
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.docker_engine import package
from compat.docker_engine.engine import Engine, engine_with
from compat.real_consul import consul_release
from pyconsul.testing.processes import wait_for

pytestmark = pytest.mark.slow

DENY = shlex.quote('CONSUL_LOCAL_CONFIG={"acl": {"enabled": true, "default_policy": "deny"}}')
SERVER = "agent -server -bootstrap-expect=1"
PASSING = "localhost:8500/v1/health/service/web?passing"
NUMBERS = itertools.count()


class Container:
    """``docker run -d`` with these arguments, as a shell would split them."""

    def __init__(self, engine: Engine, arguments: str) -> None:
        self.engine = engine
        self.name = f"consul{next(NUMBERS)}"
        engine.docker("run", "--detach", f"--name={self.name}", *shlex.split(arguments))

    def sh(self, script: str, user: str = "root") -> str:
        return self.engine.docker("exec", f"--user={user}", self.name, "sh", "-ec", script)

    def log(self) -> str:
        done = self.engine.try_docker("logs", self.name)
        return done.stderr + done.stdout

    def inspect(self, field: str) -> str:
        return self.engine.docker("inspect", "--format", f"{{{{{field}}}}}", self.name)

    def wait_until_ready(self) -> Container:
        """By the image's health check, without waiting for the engine to run it."""

        def is_ready() -> bool:
            if self.inspect(".State.Running") != "true":
                pytest.fail(self.log())
            return "running!" in self.log() and self.health() == "Ready"

        wait_for(f"{self.name} is ready", is_ready)
        return self

    def health(self) -> str:
        return self.engine.try_docker("exec", self.name, "docker-healthcheck").stdout.strip()

    def agent_status(self, field: str) -> str:
        return self.sh(f"awk '/^{field}:/ {{print $2}}' /proc/$(pidof consul pyconsul)/status")

    def put_status(self) -> str:
        """Of a write without a token."""
        return self.sh("curl -s -o /dev/null -w '%{http_code}' -X PUT localhost:8500/v1/kv/a", user="nobody")

    def stop(self) -> None:
        self.engine.docker("stop", "--timeout=50", self.name)


@pytest.fixture(autouse=True)
def _no_container_is_left(engine: Engine) -> Iterator[None]:
    yield
    if left := engine.docker("ps", "--all", "--quiet").split():
        engine.docker("rm", "--force", "--volumes", *left)


def started(engine: Engine, arguments: str) -> Container:
    return Container(engine, arguments).wait_until_ready()


def run(engine: Engine, arguments: str) -> str:
    return engine.docker("run", "--rm", "--network=none", *shlex.split(arguments))


def get(engine: Engine, url: str) -> str:
    """From the engine's host; empty if it fails."""
    return engine.run("busybox", "wget", "-qO-", url).stdout


def test_without_a_command_published_ports_work_and_it_is_a_good_first_process(engine: Engine) -> None:
    consul = started(engine, "-p 8500:8500 pyconsul")
    assert get(engine, f"http://{engine.host.address}:8500/v1/status/leader") == '"127.0.0.1:8300"\n'
    assert [consul.agent_status(field) for field in ("Uid", "Gid", "Name")] == ["100", "1000", "consul"]
    assert int(consul.agent_status("CapEff"), 16) == 0
    consul.sh(
        """
        consul members | grep alive; /bin/consul info | grep 'leader = true'; pyconsul version
        curl -fs localhost:8500/v1/status/leader | jq -r . | grep :8300; wget -qO- localhost:8500/v1/status/leader
        wget --no-verbose --tries=1 -T 20 --spider http://localhost:8500/v1/status/leader; netstat -tlnp | grep consul
        nc -z -w 5 localhost 8500; ping -c 1 127.0.0.1; nslookup -type=a consul.service.consul 127.0.0.1:8600
        test "$(getent hosts $(hostname) | cut -d ' ' -f 1)" = "$(hostname -i)"; ip -o -4 addr list eth0
        TZ=Asia/Tokyo date | grep JST; pgrep -x consul; touch /tmp/a; bash -c 'exec 3<>/dev/tcp/127.0.0.1/8500'
        """,
        user="consul",
    )
    orphan = consul.sh("sleep 0.1 >/dev/null & echo $!")
    wait_for("the orphan is reaped", lambda: orphan not in consul.sh("ls /proc").split())
    engine.docker("kill", "--signal=HUP", consul.name)
    wait_for("it reloads", lambda: "signal=hangup" in consul.log())
    wait_for("the engine calls it healthy", lambda: consul.inspect(".State.Health.Status") == "healthy")
    engine.docker("kill", "--signal=INT", consul.name)
    assert engine.docker("wait", consul.name) == "1"  # a server that ends without leaving, as in Consul
    assert "signal=interrupt" in consul.log()


def test_without_a_command_it_is_not_reachable_on_the_hosts_network(engine: Engine) -> None:
    started(engine, "--network host pyconsul")
    assert "<html" in get(engine, "http://127.0.0.1:8500/ui/")
    listening = engine.run("ss", "-Hlntu").stdout
    assert set(re.findall(r"(\S+):8[356]0\d\b", listening)) == {"127.0.0.1"}


@pytest.mark.parametrize(
    ("options", "uid"),
    [
        ("", "100"),
        ("--read-only --user 12345 --cap-drop ALL", "12345"),
        ("--cap-drop ALL", "0"),
        ("--cap-drop CHOWN", "100"),
        ("-v config:/consul/config:ro -e CONSUL_UID=77 -e CONSUL_GID=78", "77"),
    ],
)
def test_local_config_holds(engine: Engine, options: str, uid: str) -> None:
    consul = started(engine, f"{options} -e {DENY} pyconsul agent -dev")
    assert consul.put_status() == "403"
    assert consul.sh("stat -c %a /consul/config/* /dev/shm/* 2>/dev/null || true") == "600"
    assert consul.agent_status("Uid") == uid
    assert "NOT in effect" not in consul.log()


@pytest.mark.parametrize("command", ["pyconsul consul agent -dev", "--entrypoint consul pyconsul agent -dev"])
def test_local_config_that_nothing_reads_is_warned_of(engine: Engine, command: str) -> None:
    assert "[WARN]  agent: CONSUL_LOCAL_CONFIG is NOT in effect" in started(engine, f"-e {DENY} {command}").log()


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        (f"--read-only -e {DENY} pyconsul sh -c 'consul agent -dev'", "CONSUL_LOCAL_CONFIG cannot be written"),
        ("-e CONSUL_BIND_INTERFACE=eth9 pyconsul agent -dev", "Could not find IP for interface 'eth9'"),
        ("--cap-drop ALL -e CONSUL_UID=77 pyconsul agent -dev", "Start it with --user 77:1000"),
    ],
)
def test_it_refuses_what_it_cannot_do(engine: Engine, arguments: str, told: str) -> None:
    done = engine.try_docker("run", "--rm", *shlex.split(arguments))
    assert done.returncode == 1 and told in done.stderr


def test_a_server_keeps_its_data_in_a_folder_of_the_host(engine: Engine, tmp_path: Path) -> None:
    options = f"--read-only -v {tmp_path}:/consul/data -e CONSUL_BIND_INTERFACE=eth0 -e CONSUL_CLIENT_INTERFACE=eth0"
    first = started(engine, f"{options} pyconsul {SERVER} -node=one -http-port=8555")
    first.sh("export CONSUL_HTTP_ADDR=$(hostname -i):8555; consul kv put a 1; consul snapshot save /dev/shm/a.snap")
    first.stop()
    assert "signal=terminated" in first.log() and tmp_path.stat().st_uid == 100
    command = f"sh -c 'exec docker-entrypoint.sh {SERVER} -node=one -ui -client=0.0.0.0'"
    assert started(engine, f"-v {tmp_path}:/consul/data pyconsul {command}").sh("consul kv get a") == "1"


def test_dns_on_port_53_of_the_host(engine: Engine) -> None:
    consul = started(engine, "--network host -e CONSUL_ALLOW_PRIVILEGED_PORTS= pyconsul agent -dev -dns-port=53")
    assert "Address: 127.0.0.1" in consul.sh("nslookup -type=a consul.service.consul 127.0.0.1")
    assert (consul.agent_status("Uid"), int(consul.agent_status("CapEff"), 16)) == ("100", 1 << 10)


def test_a_volume_of_an_earlier_image_is_found_by_flag_and_by_file(engine: Engine, tmp_path: Path) -> None:
    """Those ran the program directly, as user 8500."""
    (tmp_path / "server.hcl").write_text('data_dir = "/data"')
    (tmp_path / "server.hcl").chmod(0o644)
    options = f"--network host -v old:/data -v {tmp_path}/server.hcl:/server.hcl"
    server = f"{SERVER} -bind {engine.host.address}"
    old = started(engine, f"{options} --user 8500 --entrypoint pyconsul pyconsul {server} -data-dir /data")
    old.sh("consul kv put a 1")
    old.stop()
    for flags in ("-data-dir /data", "-config-file /server.hcl"):
        new = started(engine, f"{options} pyconsul {server} {flags}")
        assert (new.sh("consul kv get a"), new.agent_status("Uid")) == ("1", "8500")
        assert "Saved and verified" in engine.docker(
            "run", "--rm", *options.split(), "pyconsul", "snapshot", "save", "/data/a.snap"
        )
        new.stop()


def test_the_health_check_finds_an_agent_with_https_only_or_a_socket(engine: Engine) -> None:
    tls = (
        'ports { http = -1, https = 8501 } tls { https { verify_incoming = true, ca_file = "/tmp/consul-agent-ca.pem", '
        'cert_file = "/tmp/dc1-server-consul-0.pem", key_file = "/tmp/dc1-server-consul-0-key.pem" } }'
    )
    script = f"cd /tmp; consul tls ca create; consul tls cert create -server; consul agent -dev -hcl '{tls}'"
    started(engine, f"pyconsul sh -c {shlex.quote(script)}")
    started(engine, """pyconsul agent -dev -hcl 'addresses { http = "unix:///tmp/http.sock" }'""")


def test_the_health_check_fails_without_a_leader_and_passes_without_an_agent(engine: Engine) -> None:
    lonely = Container(engine, "pyconsul agent -server -bootstrap-expect=3")
    wait_for("it runs", lambda: "running!" in lonely.log())
    done = engine.try_docker("exec", lonely.name, "docker-healthcheck")
    assert done.returncode == 1 and "Not ready" in done.stderr
    idle = Container(engine, f"--pid container:{lonely.name} pyconsul sleep 600")
    wait_for("it passes", lambda: idle.health() == "Not checked: no agent runs in this container")


def test_other_programs_run_as_they_are(engine: Engine) -> None:
    script = """
        printf '#!/usr/bin/dumb-init /bin/sh\\necho below init' >/tmp/own; chmod +x /tmp/own; /tmp/own
        id -u; su-exec consul sh -c 'echo $(id -u):$(id -g) $HOME'; /sbin/su-exec 5:consul id -g
        dumb-init -- su-exec consul:consul grep SigIgn /proc/self/status
        CONSUL_DISABLE_PERM_MGMT= sh /usr/local/bin/docker-entrypoint.sh -v | grep -c '^Consul v1.16.1'
        { iptables -V; openssl version; setcap cap_net_raw+p /tmp/own; } >/dev/null
        find /etc /usr -xtype l
        for name in $(ls /var/lib/dpkg/status.d); do test -s /usr/share/doc/$name/copyright; done
        which $(busybox --list) >/dev/null; nohup install -D /tmp/own /tmp/a/b; printenv HOME >/dev/null
        /usr/lib/pyconsul/bin/python -IS -c 'import ssl; print(len(ssl.create_default_context().get_ca_certs()) > 100)'
    """
    printed = run(engine, f"pyconsul sh -ec {shlex.quote(script)}").splitlines()
    assert printed == ["below init", "0", "100:1000 /home/consul", "1000", f"SigIgn:\t{0:016}", "1", "True"]
    assert engine.try_docker("run", "--rm", "--network=none", "pyconsul", "nonsense").returncode == 127
    assert "a.b-c=1" in run(engine, "-e a.b-c=1 pyconsul env").split()


def test_the_steps_in_the_message_take_over_a_volume_of_consul(engine: Engine) -> None:
    """Consul's image is ours, with the real program first in the PATH."""
    token = "11111111-2222-3333-4444-555555555555"
    acl = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": token, "agent": token}}}
    ours = f"-v taken:/consul/data -e CONSUL_HTTP_TOKEN={token} -e 'CONSUL_LOCAL_CONFIG={json.dumps(acl)}' pyconsul "
    ours += f"{SERVER} -node=one -hcl 'performance {{ raft_multiplier = 1 }}'"
    program = consul_release.required(consul_release.program)

    def start_consul() -> Container:
        real = Container(engine, f"--no-healthcheck -e CHECKPOINT_DISABLE=1 -v {program}:/usr/local/bin/consul {ours}")
        wait_for("Consul serves", lambda: real.sh("consul kv put a 1 2>&1 || true").startswith("Success"))
        return real

    real = start_consul()
    real.sh("consul services register -name=web")
    real.stop()
    refusing = Container(engine, ours)
    assert engine.docker("wait", refusing.name) == "1"
    save, rename, wait, restore = re.findall(r"^ +docker (.*)", refusing.log(), re.MULTILINE)

    def follow(step: str, container: Container) -> None:
        engine.docker(*step.replace("NAME", container.name).split())

    real = start_consul()
    follow(save, real)
    real.stop()
    follow(rename, real)
    new = Container(engine, ours)
    follow(wait, new)
    follow(restore, new)
    assert new.sh("consul kv get a") == "1"
    wait_for("its service is healthy", lambda: "web" in new.sh(f"curl -s -H 'X-Consul-Token: {token}' {PASSING}"))


def test_it_is_small_and_tells_nothing_of_where_it_was_made(image: Path) -> None:
    assert image.stat().st_size <= 60_000_000
    with tarfile.open(image) as archive:
        for name in json.load(archive.extractfile("manifest.json"))[0]["Layers"]:
            with tarfile.open(fileobj=archive.extractfile(name)) as layer:
                assert {(each.mtime, each.uname) for each in layer} == {(0, "")}


def test_an_old_engine_loads_and_runs_it(image: Path, tmp_path: Path) -> None:
    with engine_with(image, tmp_path, package.fetched_engine(*package.OLD)) as old:
        assert started(old, "pyconsul").put_status() == "200"
