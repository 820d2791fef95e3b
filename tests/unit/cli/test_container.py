"""The decisions of the image's entry point and health check. compat/platforms/docker_engine/test_image.py runs them."""

import os
from pathlib import Path

import pytest

from pyconsul.config.build import read
from pyconsul.config.sources import omits_local_config
from pyconsul_cli.command import CommandError
from pyconsul_cli.container import bitnami, entry_point, health, running_agent, surroundings
from pyconsul_cli.container.users import User, find_user
from pyconsul_cli.registry import COMMANDS

FOLDERS = "-data-dir=/consul/data -config-dir=/config"


def completed(command: str, **environ: str) -> entry_point.Completed:
    return entry_point.complete(command.split(), "/config", environ)


@pytest.mark.parametrize(
    ("given", "environ", "runs"),
    [
        ("agent -dev", {}, f"consul agent {FOLDERS} -dev"),
        ("agent -nonsense", {}, f"consul agent {FOLDERS} -nonsense"),
        ("agent", {"CONSUL_DATA_DIR": "/d"}, "consul agent -data-dir=/d -config-dir=/config"),
        ("agent", {"CONSUL_DATA_DIR": "", "CONSUL_BIND": ""}, f"consul agent {FOLDERS}"),
        ("agent -data-dir /d --config-dir /config/", {}, "consul agent -data-dir /d --config-dir /config/"),
        ("agent -bind=b", {"CONSUL_BIND": "-bind a"}, f"consul agent {FOLDERS} -bind a -bind=b"),
        ("agent", {"CONSUL_CLIENT": "-x", "CONSUL_CLIENT_INTERFACE": "none"}, f"consul agent {FOLDERS} -x"),
        ("consul agent -dev", {"CONSUL_BIND": "-bind=a"}, "consul agent -dev"),
        ("pyconsul agent -dev", {}, "pyconsul agent -dev"),
        ("--version", {}, "consul --version"),
        ("sh -c agent", {}, "sh -c agent"),
    ],
)
def test_entry_point_adds_default_flags_and_flags_from_the_environment_to_the_command(
    given: str, environ: dict[str, str], runs: str
) -> None:
    assert completed(given, **environ).command == runs.split()


def test_entry_point_prefixes_every_known_subcommand_with_consul() -> None:
    assert {completed(name).command[0] for name in COMMANDS} == {"consul"}
    assert entry_point.complete([""], "/config", {}).command == ["consul", ""]


def test_entry_point_does_not_chown_a_data_dir_given_only_by_flag() -> None:
    assert completed("agent -data-dir=/tmp")[1:] == ("/tmp", ["/consul/data", "/config"])


@pytest.mark.parametrize(
    ("with_data", "mounted", "chosen"),
    [
        ("", "", "usual"),
        ("", "usual", "usual"),
        ("", "usual configured", "usual"),
        ("", "configured", "configured"),
        ("configured", "usual", "configured"),
        ("usual", "configured", "usual"),
    ],
)
def test_entry_point_prefers_the_data_dir_with_data_then_the_mounted_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, with_data: str, mounted: str, chosen: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(surroundings, "is_on_chosen_volume", mounted.split().__contains__)
    if with_data:
        Path(with_data).mkdir()
        Path(with_data, "raft").mkdir()
    assert entry_point.choose_data_dir("usual", "configured") == chosen


def test_entry_point_fails_if_both_candidate_data_dirs_hold_data(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    for folder in (tmp_path, tmp_path / "old"):
        (folder / "node-id").touch()
    with pytest.raises(CommandError, match="choose one with -data-dir"):
        entry_point.choose_data_dir(str(tmp_path), str(tmp_path / "old"))


@pytest.mark.parametrize(
    ("owners", "data_dir", "argument", "uid"),
    [
        ({}, "/consul/data", "", 100),
        ({"/data": 8500}, "/consul/data", "", 100),
        ({"/data": 8500}, "/data/new", "", 8500),
        ({"/data": 8500, "/data/node-id": 100}, "/data", "", 100),
        ({"/mnt/node-id": 8500}, "/mnt", "", 8500),
        ({"/etc/secret.hcl": 8500}, "/consul/data", "-config-file=/etc/secret.hcl", 8500),
        ({"/data": 8500}, "", "@/data/value", 8500),
    ],
)
def test_entry_point_runs_as_the_owner_of_the_files_unless_consul_uid_is_set(
    monkeypatch: pytest.MonkeyPatch, owners: dict[str, int], data_dir: str, argument: str, uid: int
) -> None:
    def in_the_image(name: str, _group: str = "") -> User:
        return User(int({"consul": "100"}.get(name, name)), 0, (), "/")

    monkeypatch.setattr(entry_point, "find_user", in_the_image)
    monkeypatch.setattr(entry_point, "_owner", lambda path: owners.get(str(path)))
    assert entry_point.choose_user({}, data_dir, [argument]).uid == uid
    assert entry_point.choose_user({"CONSUL_UID": "7"}, data_dir, [argument]).uid == 7


def test_find_user_accepts_a_name_or_uid_and_refuses_unknown_names() -> None:
    assert find_user("root")[:2] == (0, 0)
    assert find_user("54321", "12345") == User(54321, 12345, (12345,), "/")
    for name, group in (("nemo", ""), ("0", "nemo")):
        with pytest.raises(CommandError, match=r"there is no \w+ 'nemo'"):
            find_user(name, group)


def test_local_config_is_written_with_mode_0600(tmp_path: Path) -> None:
    text = '{"node_meta": {"a": "b\\n"}}'
    assert omits_local_config([f"-config-dir={tmp_path}"], {"CONSUL_LOCAL_CONFIG": text})
    assert entry_point.write_local_config(text, str(tmp_path), elsewhere="") == []
    assert (tmp_path / "local.json").stat().st_mode & 0o777 == 0o600
    assert not omits_local_config([f"-config-dir={tmp_path}"], {"CONSUL_LOCAL_CONFIG": text})
    assert omits_local_config([f"-config-dir={tmp_path}"], {"CONSUL_LOCAL_CONFIG": "{}"})
    assert not omits_local_config([], {"CONSUL_LOCAL_CONFIG": ""})


def test_local_config_uses_a_fallback_folder_or_fails_if_its_path_is_a_symlink(tmp_path: Path) -> None:
    (tmp_path / "local.json").symlink_to("other")
    flags = entry_point.write_local_config("{}", str(tmp_path), elsewhere=str(tmp_path))
    assert not omits_local_config(flags, {"CONSUL_LOCAL_CONFIG": "{}"}) and not (tmp_path / "other").exists()
    for elsewhere in ("", os.devnull):
        with pytest.raises(CommandError, match="CONSUL_LOCAL_CONFIG cannot be written"):
            entry_point.write_local_config("{}", str(tmp_path), elsewhere=elsewhere)


@pytest.mark.parametrize(
    ("socket", "own"),
    [("", True), ("0: 3 0 0 1 3 77", True), ("0: 2 0 1 1 1 78 /run/docker.sock", False), ("0: 2 0 1 1 1 9 @a", False)],
)
def test_named_unix_sockets_or_a_physical_interface_mean_a_shared_network_namespace(
    tmp_path: Path, socket: str, own: bool
) -> None:
    assert not surroundings.has_own_network(tmp_path, tmp_path)
    (tmp_path / "net").mkdir()
    (tmp_path / "net/unix").write_text(f"Num RefCount Protocol Flags Type St Inode Path\n{socket}")
    assert surroundings.has_own_network(tmp_path, tmp_path) is own
    (tmp_path / "eth0/device").mkdir(parents=True)
    assert not surroundings.has_own_network(tmp_path, tmp_path)


@pytest.mark.parametrize(
    ("resolver", "name", "is_task"),
    [
        ("127.0.0.11", "project-consul-1.project_default", False),
        ("127.0.0.11", f"consul.2.{'t' * 25}.overlay", True),
        ("127.0.0.11", "", True),
        ("127.0.0.111", "", False),
    ],
)
def test_swarm_task_is_detected_by_its_name_in_dockers_dns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, resolver: str, name: str, is_task: bool
) -> None:
    answers = {
        "a1" * 6: f"Name:\t{'a1' * 6}\nAddress: 10.0.1.3\n",
        "10.0.1.3": f"3.1.0.10.in-addr.arpa\tname = {name}\n",
    }
    monkeypatch.setattr(surroundings, "_nslookup", lambda asked: answers[asked] if name else "Address:\t127.0.0.11:53")
    (tmp_path / "self").mkdir()
    (tmp_path / "self/mountinfo").write_text(f"2 1 8:1 /containers/{'a1' * 32}/resolv.conf /etc/resolv.conf rw\n")
    (tmp_path / "resolv.conf").write_text(f"nameserver {resolver}\n")
    assert surroundings.is_swarm_task(tmp_path, tmp_path / "resolv.conf") is is_task


def test_anonymous_docker_volume_does_not_count_as_a_user_mounted_volume(tmp_path: Path) -> None:
    mounts = {"/": "/", "/anonymous": f"/volumes/{'a1' * 32}/_data", "/named\\040one": "/volumes/consul/_data"}
    (tmp_path / "self").mkdir()
    (tmp_path / "self/mountinfo").write_text("".join(f"2 1 8:1 {root} {at} rw\n" for at, root in mounts.items()))
    paths = ("/none", "/anonymous", "/named one/below")
    assert [surroundings.is_on_chosen_volume(path, tmp_path) for path in paths] == [False, False, True]


@pytest.mark.parametrize(
    ("words", "flags"),
    [
        ("/usr/bin/consul agent -dev", ["-dev"]),
        (f"{running_agent.PYTHON} -IS /usr/bin/pyconsul agent", []),
        (running_agent.PYTHON, None),
        ("consul snapshot agent", None),
        ("consul lock a consul agent", None),
        ("", None),
    ],
)
def test_agent_process_is_recognized_by_its_command_line(words: str, flags: list[str] | None) -> None:
    assert running_agent.agent_flags(words.split(" ")) == flags


@pytest.mark.parametrize(
    ("flags", "address"),
    [
        (["-client=0.0.0.0", "-http-port=80"], "http://127.0.0.1:80"),
        (["-client=::1"], "http://[::1]:8500"),
        (["-client=192.0.2.7"], "http://192.0.2.7:8500"),
        (["-hcl", 'addresses { http = "unix:///run/a" }'], "unix:///run/a"),
        (["-http-port=-1", "-https-port=8501"], "https://127.0.0.1:8501"),
    ],
)
def test_health_check_uses_the_http_address_from_the_agents_configuration(flags: list[str], address: str) -> None:
    assert running_agent.client_settings(read(["-dev", *flags]))["CONSUL_HTTP_ADDR"] == address


@pytest.mark.parametrize("flag", ["-http-port=-1", '-hcl=http_config { block_endpoints = ["/v1/status"] }'])
def test_health_check_is_skipped_if_http_is_off_or_the_status_endpoint_is_blocked(flag: str) -> None:
    with pytest.raises(running_agent.NothingToAsk):
        running_agent.client_settings(read(["-dev", flag]))


def test_health_check_ignores_a_cache_that_is_truncated_or_of_another_process_or_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache, target = tmp_path / "cache", {"CONSUL_HTTP_ADDR": "unix:///a=b"}
    monkeypatch.setattr(health, "_start_time", lambda _: "123")
    cache.symlink_to("other")
    health.save_target(str(cache), 7, target)
    assert health.load_target(str(cache)) == target and not (tmp_path / "other").exists()
    for module, name, result in ((health, "_start_time", "124"), (os, "geteuid", -1)):
        with monkeypatch.context() as patch:
            patch.setattr(module, name, lambda *_, result=result: result)
            assert health.load_target(str(cache)) == {}
    for size in reversed(range(cache.stat().st_size)):
        os.truncate(cache, size)
        assert health.load_target(str(cache)) == {}


def test_bitnamis_variables_become_flags_of_the_agent(tmp_path: Path) -> None:
    (tmp_path / "name").write_text("one\n")
    given = {
        "BOOTSTRAP_EXPECT": "3",
        "NODE_NAME_FILE": f"{tmp_path}/name",
        "RETRY_JOIN": "two",
        "UI": "false",
        "BIND_ADDR": "127.0.0.1",
        "HTTP_PORT_NUMBER": "81",
        "DNS_PORT_NUMBER": "82",
        "RPC_PORT_NUMBER": "83",
    }
    for mode, expected in (("server", (True, 3)), ("client", (False, 0))):
        environ = {f"CONSUL_{name}": value for name, value in {**given, "AGENT_MODE": mode}.items()}
        config = read([f"-data-dir={tmp_path}", *bitnami.equivalent_command(environ)[1:]])
        assert (config.server, config.bootstrap_expect) == expected
        assert (config.node_name, config.join.retry, config.ui.enabled) == ("one", ("two",), False)
        assert (config.ports.http, config.ports.dns, config.ports.server) == (81, 82, 83)


def test_bitnamis_defaults_do_not_override_the_local_config() -> None:
    assert "-bootstrap-expect=1" in bitnami.equivalent_command({})
    assert "-bootstrap-expect=1" not in bitnami.equivalent_command({"CONSUL_LOCAL_CONFIG": '{"bootstrap_expect": 3}'})


def test_the_refusal_of_bitnamis_variables_shows_no_secret(tmp_path: Path) -> None:
    environ = {
        "CONSUL_GOSSIP_ENCRYPTION": "yes",
        "CONSUL_GOSSIP_ENCRYPTION_KEY": "sesame",
        "CONSUL_RETRY_JOIN_ADDRESS": "provider=aws tag_key=a secret_access_key=sesame",
        "CONSUL_LOCAL_CONFIG": '{"acl": {"tokens": {"agent": "sesame"}}}',
    }
    with pytest.raises(CommandError, match=r"-retry-join=provider=aws.* -encrypt=KEY") as refusal:
        bitnami.refuse(environ, tmp_path / "none")
    assert "sesame" not in str(refusal.value)


def test_bitnami_data_volume_is_refused_but_generic_consul_variables_are_accepted(tmp_path: Path) -> None:
    environ = {"CONSUL_DATACENTER": "a", "CONSUL_BIND_INTERFACE": "eth0", "CONSUL_AGENT_MODE": ""}
    bitnami.refuse(environ, tmp_path / "consul")
    (tmp_path / "consul").mkdir()
    (tmp_path / "consul/node-id").touch()
    with pytest.raises(CommandError, match=f"CONSUL_DATA_DIR={tmp_path}/consul CONSUL_UID={os.getuid()}"):
        bitnami.refuse(environ, tmp_path)
