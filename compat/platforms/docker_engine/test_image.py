"""The container image in a real engine, with the commands that deployments of Consul give it."""

import itertools
import json
import re
import shlex
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat import downloads
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine, engine_with
from compat.real_consul import consul_release
from pyconsul_cli.container import apk
from tests.kit.processes import wait_for, wait_for_log
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

DENY = shlex.quote('CONSUL_LOCAL_CONFIG={"acl": {"enabled": true, "default_policy": "deny"}}')
SERVER = "agent -server -bootstrap-expect=1"
PASSING = "localhost:8500/v1/health/service/web?passing"
NUMBERS = itertools.count()
WITHOUT_GLIBC = """\
FROM alpine
COPY --from=pyconsul /usr/lib/pyconsul /usr/lib/pyconsul
COPY --from=pyconsul /usr/bin/consul /usr/bin/pyconsul /usr/bin/
COPY --from=pyconsul /usr/lib/x86_64-linux-gnu /lib/x86_64-linux-gnu
COPY --from=pyconsul /usr/lib64 /lib64
"""
"""A base without glibc also needs the image's libraries and their loader. This Dockerfile is for x86-64."""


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
        self.engine.docker("stop", "-t", "50", self.name)  # the long flag differs between versions


@pytest.fixture(autouse=True)
def _no_container_is_left(engine: Engine) -> Iterator[None]:
    yield
    if left := engine.docker("ps", "--all", "--quiet").split():
        engine.docker("rm", "--force", "--volumes", *left)


def started(engine: Engine, arguments: str) -> Container:
    return Container(engine, arguments).wait_until_ready()


def run(engine: Engine, arguments: str) -> str:
    return engine.docker("run", "--rm", "--network=none", *shlex.split(arguments))


def build(engine: Engine, folder: Path, dockerfile: str) -> None:
    """Makes the image ``derived``."""
    (folder / "Dockerfile").write_text(dockerfile)
    done = engine.run("docker", "build", "--network=none", "--tag=derived", str(folder), timeout_s=240)
    assert done.returncode == 0, done.stdout + done.stderr


def from_the_manual(heading: str) -> str:
    """The first Dockerfile below that heading."""
    section = (ROOT / "docs/operate/image.md").read_text().split(f"# {heading}\n")[1]
    return section.split("```dockerfile\n")[1].split("```")[0]


def get(engine: Engine, url: str) -> str:
    """From the engine's host; empty if it fails."""
    return engine.run("busybox", "wget", "-qO-", url).stdout


def test_default_container_serves_published_ports_reaps_orphans_and_forwards_signals(engine: Engine) -> None:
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
    assert "alive" in engine.docker("exec", "--tty", consul.name, "consul", "members").split()
    orphan = consul.sh("sleep 0.1 >/dev/null & echo $!")
    wait_for("the orphan is reaped", lambda: orphan not in consul.sh("ls /proc").split())
    engine.docker("kill", "--signal=HUP", consul.name)
    wait_for_log(consul, "signal=hangup")
    wait_for("the engine calls it healthy", lambda: consul.inspect(".State.Health.Status") == "healthy")
    engine.docker("kill", "--signal=INT", consul.name)
    assert engine.docker("wait", consul.name) == "1"  # a server that ends without leaving, as in Consul
    wait_for_log(consul, "signal=interrupt")


def test_default_container_on_the_host_network_listens_only_on_loopback(engine: Engine) -> None:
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
def test_consul_local_config_variable_is_applied_with_various_users_capabilities_and_mounts(
    engine: Engine, options: str, uid: str
) -> None:
    consul = started(engine, f"{options} -e {DENY} pyconsul agent -dev")
    assert consul.put_status() == "403"
    assert consul.sh("stat -c %a /consul/config/* /dev/shm/* 2>/dev/null || true") == "600"
    assert consul.agent_status("Uid") == uid
    assert "NOT in effect" not in consul.log()


@pytest.mark.parametrize("command", ["pyconsul consul agent -dev", "--entrypoint consul pyconsul agent -dev"])
def test_agent_warns_when_consul_local_config_is_set_but_not_loaded(engine: Engine, command: str) -> None:
    wait_for_log(started(engine, f"-e {DENY} {command}"), "[WARN]  agent: CONSUL_LOCAL_CONFIG is NOT in effect")


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        (f"--read-only -e {DENY} pyconsul sh -c 'consul agent -dev'", "CONSUL_LOCAL_CONFIG cannot be written"),
        ("-e CONSUL_BIND_INTERFACE=eth9 pyconsul agent -dev", "Could not find IP for interface 'eth9'"),
        ("--cap-drop ALL -e CONSUL_UID=77 pyconsul agent -dev", "Start it with --user 77:1000"),
    ],
)
def test_entry_point_exits_1_on_unwritable_config_unknown_interface_or_impossible_uid_switch(
    engine: Engine, arguments: str, told: str
) -> None:
    done = engine.try_docker("run", "--rm", *shlex.split(arguments))
    assert done.returncode == 1 and told in done.stderr


def test_server_data_in_a_bind_mount_survives_replacing_the_container(engine: Engine, tmp_path: Path) -> None:
    options = f"--read-only -v {tmp_path}:/consul/data -e CONSUL_BIND_INTERFACE=eth0 -e CONSUL_CLIENT_INTERFACE=eth0"
    first = started(engine, f"{options} pyconsul {SERVER} -node=one -http-port=8555")
    first.sh("export CONSUL_HTTP_ADDR=$(hostname -i):8555; consul kv put a 1; consul snapshot save /dev/shm/a.snap")
    first.stop()
    wait_for_log(first, "signal=terminated")
    assert tmp_path.stat().st_uid == 100
    command = f"sh -c 'exec docker-entrypoint.sh {SERVER} -node=one -ui -client=0.0.0.0'"
    assert started(engine, f"-v {tmp_path}:/consul/data pyconsul {command}").sh("consul kv get a") == "1"


def test_non_root_agent_serves_dns_on_port_53_when_privileged_ports_are_allowed(engine: Engine) -> None:
    consul = started(engine, "--network host -e CONSUL_ALLOW_PRIVILEGED_PORTS= pyconsul agent -dev -dns-port=53")
    assert "Address: 127.0.0.1" in consul.sh("nslookup -type=a consul.service.consul 127.0.0.1")
    assert (consul.agent_status("Uid"), int(consul.agent_status("CapEff"), 16)) == ("100", 1 << 10)


def test_older_images_data_volume_is_reused_with_data_dir_set_by_flag_or_config_file(
    engine: Engine, tmp_path: Path
) -> None:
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


def test_docker_healthcheck_passes_if_the_agent_listens_only_on_https_or_a_unix_socket(engine: Engine) -> None:
    tls = (
        'ports { http = -1, https = 8501 } tls { https { verify_incoming = true, ca_file = "/tmp/consul-agent-ca.pem", '
        'cert_file = "/tmp/dc1-server-consul-0.pem", key_file = "/tmp/dc1-server-consul-0-key.pem" } }'
    )
    script = f"cd /tmp; consul tls ca create; consul tls cert create -server; consul agent -dev -hcl '{tls}'"
    started(engine, f"pyconsul sh -c {shlex.quote(script)}")
    started(engine, """pyconsul agent -dev -hcl 'addresses { http = "unix:///tmp/http.sock" }'""")


def test_the_health_check_fails_without_a_leader_and_passes_without_an_agent(engine: Engine) -> None:
    lonely = Container(engine, "pyconsul agent -server -bootstrap-expect=3")
    wait_for_log(lonely, "running!")
    done = engine.try_docker("exec", lonely.name, "docker-healthcheck")
    assert done.returncode == 1 and "Not ready" in done.stderr
    idle = Container(engine, f"--pid container:{lonely.name} pyconsul sleep 600")
    wait_for("it passes", lambda: idle.health() == "Not checked: no agent runs in this container")


def test_entry_point_runs_non_consul_commands_unchanged(engine: Engine) -> None:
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


@pytest.mark.parametrize(
    "variables", ["", "-e a.b-c=1 -e PWD=/x -e OLDPWD=/y -e IFS=a -e SHLVL=7 -e OPTIND=3 -e PS1=p"]
)
def test_the_entry_point_leaves_the_environment_as_it_is(engine: Engine, variables: str) -> None:
    through, direct = (run(engine, f"-h a {variables} {how}") for how in ("pyconsul env", "--entrypoint env pyconsul"))
    assert sorted(through.splitlines()) == sorted(direct.splitlines())


def test_docker_healthcheck_caches_the_agents_address_and_rereads_the_config_if_it_is_wrong(engine: Engine) -> None:
    consul = started(engine, "pyconsul agent -dev")
    consul.sh("echo nonsense >/consul/config/a.hcl")
    traced = consul.sh("/usr/lib/pyconsul/bin/python -IS -X importtime /usr/local/bin/docker-healthcheck 2>&1")
    assert traced.endswith("Ready") and "pyconsul.client" in traced and "pyconsul.config" not in traced
    consul.sh("sed -i s/:8500/:1/ /dev/shm/.pyconsul-health-*; rm /consul/config/a.hcl")
    assert consul.health() == "Ready"


def test_script_check_can_run_ping_in_a_container_on_the_host_network(engine: Engine) -> None:
    check = 'check { name = "a", args = ["ping", "-c1", "127.0.0.1"], interval = "1s" }'
    consul = started(engine, f"--network host pyconsul agent -dev -enable-local-script-checks -hcl '{check}'")
    assert consul.sh("cat /proc/sys/net/ipv4/ping_group_range").split() == ["1", "0"]
    wait_for("the check passes", lambda: "passing" in get(engine, "http://127.0.0.1:8500/v1/agent/checks"))
    assert consul.sh("getcap -r /usr; find /usr -perm /6000") == "/usr/bin/ping cap_net_raw=p"


@pytest.mark.parametrize("options", ["--cap-drop ALL", "--security-opt no-new-privileges"])
def test_ping_works_without_capabilities_in_a_container_on_a_bridge_network(engine: Engine, options: str) -> None:
    engine.docker(*f"run --rm --user consul {options} pyconsul ping -c1 127.0.0.1".split())


def test_bitnami_variables_are_refused_with_a_suggested_command_that_persists_data(engine: Engine) -> None:
    options = "-v bitnami:/bitnami -e CONSUL_AGENT_MODE=server -e CONSUL_NODE_NAME=one"
    refusing = Container(engine, f"{options} pyconsul")
    assert engine.docker("wait", refusing.name) == "1"
    [(command, variable)] = re.findall(r"^ +(agent .*)\n.* set: (.*)", refusing.log(), re.MULTILINE)
    first = started(engine, f"{options} -e {variable} pyconsul {command}")
    first.sh("consul kv put a 1")
    first.stop()
    assert started(engine, f"{options} -e {variable} pyconsul {command}").sh("consul kv get a") == "1"


def test_image_has_working_apk_adduser_flock_gpg_and_cron_for_derived_images(engine: Engine) -> None:
    script = f"""
        apk update; apk add --virtual .all {" ".join(apk.PRESENT)}; apk del .all; apk add git || echo refused
        addgroup -g 77 app; adduser -D -G app app; su - app -c 'touch own; echo $(id -u):$(id -g) $PWD'
        deluser --remove-home app; test ! -e /home/app
        flock /var/lock/a flock -n /var/lock/a true || echo locked
        gpg --batch --passphrase '' --quick-generate-key a ed25519; gpg -o /tmp/sig -b /etc/passwd
        gpg --verify /tmp/sig /etc/passwd; dirmngr --version >/dev/null
        echo '* * * * * my-job' | crontab -u consul -; cat /etc/crontabs/consul
        timeout 50 crond -f -d 0 2>&1 | {{ grep -m 1 -o 'user:consul entry'; killall crond; }}
    """
    printed = run(engine, f"pyconsul sh -ec {shlex.quote(script)}").splitlines()
    assert printed == ["refused", "1000:77 /home/app", "locked", "* * * * * my-job", "user:consul entry"]


def test_documented_entry_point_customization_imports_kv_keys_at_startup(engine: Engine, tmp_path: Path) -> None:
    (tmp_path / "keys.json").write_text('[{"key": "a", "value": "MQ=="}]')
    build(engine, tmp_path, from_the_manual("Building on the image"))
    consul = started(engine, "derived")
    wait_for("the key is loaded", lambda: consul.sh("consul kv get a || true") == "1")


def test_custom_entry_point_step_can_set_variables_and_delays_readiness_until_it_ends(
    engine: Engine, tmp_path: Path
) -> None:
    step = "mkfifo /tmp/go; echo waiting; read CONSUL_LOCAL_CONFIG </tmp/go; (sleep 600; true) &"
    build(engine, tmp_path, f"FROM pyconsul\nRUN sed -i '/^exec \"$@\"/i {step}' /usr/local/bin/docker-entrypoint.sh")
    idle = Container(engine, "derived sleep 600")
    wait_for_log(idle, "waiting")
    assert idle.health() == "Not ready: the container is starting"
    idle.sh("echo {} >/tmp/go")
    wait_for("it passes", lambda: idle.health() == "Not checked: no agent runs in this container")
    assert idle.sh("cat /consul/config/local.json") == "{}"


def test_documented_dockerfiles_for_debian_build_working_images(engine: Engine, tmp_path: Path) -> None:
    files = downloads.small_debian()
    with tarfile.open(tmp_path / "base.tar", "w") as base:
        for name in ("bin", "etc", "lib", "lib64", "usr/bin", "usr/lib", "usr/sbin"):
            base.add(files / name, name)
        for name in ("passwd", "group"):
            base.add(files / f"usr/share/base-passwd/{name}.master", f"etc/{name}")
    engine.docker("import", str(tmp_path / "base.tar"), "debian:12-slim")
    (tmp_path / "base.tar").unlink()
    build(engine, tmp_path, from_the_manual("On Debian"))
    consul = started(engine, f"-e {DENY} derived agent -dev")
    assert "403" in consul.sh("consul kv put a 1 2>&1 || true")
    assert consul.sh("stat -c %u:%g /proc/$(busybox pidof consul) /consul/data").split() == ["100:1000"] * 2
    build(engine, tmp_path, from_the_manual("Only the program"))
    assert "Consul v1.16.1" in run(engine, "derived consul version")


def test_dockerfile_for_a_base_without_glibc_builds_a_working_image(engine: Engine, tmp_path: Path) -> None:
    """A static BusyBox takes the place of Alpine."""
    package.write_image(tmp_path / "base.tar")
    engine.docker("import", str(tmp_path / "base.tar"), "alpine")
    build(engine, tmp_path, WITHOUT_GLIBC)
    script = "consul agent -dev >/dev/null & consul ready -wait=50s -http-addr=localhost:8500"
    assert run(engine, f"derived sh -c '{script}'") == "Ready"


def test_consul_data_volume_is_refused_and_the_printed_steps_migrate_its_data(engine: Engine) -> None:
    """Consul's image is ours, with the real program first in the PATH."""
    token = "11111111-2222-3333-4444-555555555555"
    acl = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": token, "agent": token}}}
    ours = f"-v taken:/consul/data -e CONSUL_HTTP_TOKEN={token} -e 'CONSUL_LOCAL_CONFIG={json.dumps(acl)}' pyconsul "
    ours += f"{SERVER} -node=one -hcl 'performance {{ raft_multiplier = 1 }}'"
    program = consul_release.program()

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


def test_image_is_at_most_60_mb_and_its_files_have_no_timestamps_or_owner_names(image: Path) -> None:
    assert image.stat().st_size <= 60_000_000
    with tarfile.open(image) as archive:
        for name in json.load(archive.extractfile("manifest.json"))[0]["Layers"]:
            with tarfile.open(fileobj=archive.extractfile(name)) as layer:
                assert {(each.mtime, each.uname) for each in layer} == {(0, "")}


def test_an_old_engine_loads_and_runs_the_image(image: Path, tmp_path: Path) -> None:
    with engine_with(image, tmp_path, package.fetched_engine("old")) as old:
        assert started(old, "pyconsul").put_status() == "200"
