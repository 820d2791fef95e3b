"""``pyconsul secure``: the folders that it makes, and what it leaves alone."""

import os
import re
import ssl
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509

from pyconsul.config.build import load
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul_cli.atomic_file import TEMPORARY_SUFFIX
from pyconsul_cli.commands.secure import lost_hosts
from pyconsul_cli.secured import SecuredDatacenter, SecuredFolder
from tests.unit.cli.canned_agent import Run

pytestmark = pytest.mark.access_control

THREE = ("-host", "docker1=192.0.2.1", "-host", "docker2=192.0.2.2", "-host", "docker3=192.0.2.3")
PUBLIC = {"ca.pem", "pyconsul.sh", "secured.conf"}
OWN_PATHS = ("/etc/pyconsul.d", "/etc/systemd/system/pyconsul.service.d", "/etc/profile.d/pyconsul.sh")
"""A copy of a folder above them would change its mode on the host."""


def contents(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def secured(run: Run, folder: Path, *words: str) -> str:
    code, stdout, stderr = run("secure", str(folder), *words)
    assert (code, stderr) == (0, "")
    return stdout


def test_secure_writes_a_folder_for_each_of_three_hosts(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "secured"
    before = os.umask(0)
    try:
        said = secured(run, folder, *THREE)
    finally:
        os.umask(before)
    for number in (1, 2, 3):
        copied = re.findall(rf"    scp (?:-r )?{folder}/docker{number}(/\S+) root@192.0.2.{number}:(\S+)\n", said)
        assert copied == [(path, path.rpartition("/")[0]) for path in OWN_PATHS]
    token = (folder / "operator.token").read_text().strip()
    assert said.count(token) == 1
    assert "Secure an existing cluster" in said and not re.search(r"pyconsul 0\.\d", said)
    assert folder.stat().st_mode & 0o777 == 0o700
    for path in folder.rglob("*"):
        if path.is_file():
            assert path.stat().st_mode & 0o777 == (0o644 if path.name in PUBLIC else 0o600), path
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    config = load([f"-config-dir={folder}/docker2/etc/pyconsul.d"])
    assert config.tls.https.cert_file == f"{folder}/docker2/etc/pyconsul.d/tls/agent.pem"
    monkeypatch.chdir(folder / "docker2/etc/pyconsul.d")
    config = load(["-config-dir=."])
    assert config.tls.https.cert_file == "tls/agent.pem"
    assert (config.node_name, config.bootstrap_expect, config.ports.http) == ("docker2", 3, -1)
    assert [str(each) for each in config.addresses.https] == ["127.0.0.1:8501", "192.0.2.2:8501"]
    assert [str(each) for each in config.addresses.dns] == ["127.0.0.1:8600"]
    assert (config.acl.enabled, config.acl.default_policy) == (True, "deny")
    assert config.encrypt_key and config.tls.verify_server_hostname and config.tls.internal_rpc.verify_incoming
    assert not config.without_effect


def test_secure_flushes_each_file_to_disk_before_the_file_gets_its_name(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, flushed = tmp_path / "secured", {}

    def note(descriptor: int) -> None:
        status = os.fstat(descriptor)
        [name] = [path.name for path in folder.rglob("*") if path.stat().st_ino == status.st_ino]
        flushed[status.st_ino] = status.st_size, name.endswith(TEMPORARY_SUFFIX)

    monkeypatch.setattr("pyconsul_cli.atomic_file.sync_to_disk", note)
    secured(run, folder, *THREE)
    for name, data in contents(folder).items():
        assert flushed.get((folder / name).stat().st_ino) == (len(data), True), name


def test_secure_replaces_a_symlink_and_leaves_its_target_alone(run: Run, tmp_path: Path) -> None:
    folder, target = tmp_path / "secured", tmp_path / "target"
    secured(run, folder, *THREE)
    certificate = folder / "docker1/etc/pyconsul.d/tls/agent.pem"
    before = certificate.read_bytes()
    certificate.rename(target)
    certificate.symlink_to(target)
    opened = SecuredFolder.open(folder)
    assert opened is not None
    opened.renew()
    assert not certificate.is_symlink() and target.read_bytes() == before


def test_secure_sets_key_history_require_write_and_warns_of_hosts_without_it(run: Run, tmp_path: Path) -> None:
    def requires_write(name: str) -> bool:
        return load([f"-config-dir={folder}/{name}/etc/pyconsul.d"]).key_history.require_write

    folder = tmp_path / "secured"
    said = secured(run, folder, *THREE)
    assert "key_history.require_write" in said and "upgrade these servers" not in said and requires_write("docker1")
    for name in ("docker1", "docker3"):  # as an older version has made them
        file = folder / name / "etc/pyconsul.d/secured.hcl"
        file.write_text(file.read_text().replace("key_history { require_write = true }", ""))
    before = contents(folder)
    assert "The files of docker1, docker3 let every token" in secured(run, folder, *THREE)
    assert contents(folder) == before
    assert "The files of docker1, docker3 let every token" in secured(run, folder, "-host=docker4=192.0.2.4")
    assert requires_write("docker4") and not requires_write("docker1")
    [(file, setting)] = re.findall(r"(?s)write this into (\S+) of each.*\n    (.+)", secured(run, folder))
    for name in ("docker1", "docker3"):
        (folder / name / file).write_text(setting)
    assert "let every token" not in secured(run, folder) and requires_write("docker1")


def test_rerunning_secure_keeps_the_files_of_existing_hosts_even_when_adding_a_host(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    (folder / "docker1/etc/pyconsul.d/own.hcl").write_text("# mine\n")
    before = contents(folder)
    assert "Nothing was changed" in secured(run, folder, *THREE)
    assert contents(folder) == before
    said = secured(run, folder, "-host=docker4=192.0.2.4")
    assert "root@192.0.2.4:/" in said and "root@192.0.2.1:/" not in said
    assert (folder / "operator.token").read_text().strip() not in said
    now = contents(folder)
    changed = {name for name, data in before.items() if now[name] != data}
    assert changed == {"cluster.json", "use.sh"}
    assert (
        f"PYCONSUL_ADDRESSES={','.join(f'https://192.0.2.{n}:8501' for n in (1, 2, 3, 4))}\n" in now["use.sh"].decode()
    )
    later = now["docker4/etc/pyconsul.d/secured.hcl"].decode()
    assert "bootstrap_expect" not in later and "initial_management" not in later and '"192.0.2.1"' in later


def test_rerunning_secure_regenerates_only_the_host_whose_config_file_is_missing(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    before = contents(folder)
    (folder / "docker2/etc/pyconsul.d/secured.hcl").unlink()
    (folder / "docker2/etc/pyconsul.d/own.hcl").write_text("# mine\n")
    assert "docker2. The other hosts' files are unchanged." in secured(run, folder)
    (folder / "docker2/etc/pyconsul.d/own.hcl").unlink()
    assert contents(folder).keys() == before.keys()
    assert contents(folder)["docker1/etc/pyconsul.d/tls/agent.pem"] == before["docker1/etc/pyconsul.d/tls/agent.pem"]


def test_secure_fails_instead_of_regenerating_a_missing_ca_certificate(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    (folder / "ca.pem").unlink()
    before = contents(folder)
    code, _, stderr = run("secure", str(folder), "-host=docker4=192.0.2.4")
    assert code == 1 and stderr.startswith(f"{folder}/ca.pem is missing. Put it back")
    assert contents(folder) == before


def test_failed_left_and_unlisted_hosts_count_as_locked_out_by_a_new_gossip_key() -> None:
    statuses = {"runs": ALIVE, "failed": FAILED, "foreign": FAILED, "left": LEFT, "foreign left": LEFT}
    members = [{"Name": name, "Status": status} for name, status in statuses.items()]
    assert lost_hosts(members, ["runs", "failed", "left", "forgotten"]) == ["failed", "foreign", "left", "forgotten"]


def test_certificates_are_renewed_with_instructions_to_copy_them(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    before = contents(folder)
    said = secured(run, folder, "-renew")
    certificate = "docker3/etc/pyconsul.d/tls/agent.pem"
    assert f"scp {folder}/{certificate} root@192.0.2.3:/etc/pyconsul.d/tls\n" in said
    now = contents(folder)
    assert {name for name in now if now[name] != before[name]} == {
        f"docker{number}/etc/pyconsul.d/tls/agent.pem" for number in (1, 2, 3)
    }
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(folder / certificate)
    (folder / "ca-key.pem").unlink()
    code, _, stderr = run("secure", str(folder), "-renew")
    assert (code, stderr) == (1, f"{folder}/ca-key.pem is missing. Put it back: it signs the certificates\n")
    assert contents(folder) == {name: data for name, data in now.items() if name != "ca-key.pem"}


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ([], "Name the hosts of the cluster, each as -host docker1=192.168.10.80"),
        (["-renew"], "There is no cluster in DIR. If yours has a folder from this command, name that one"),
        (["-host", "a"], "-host a: there is no IP address after the name. Example: -host docker1=192.168.10.80"),
        (["-host", "../a=192.0.2.1"], "-host ../a=192.0.2.1: a name has letters, digits and dashes, 63 at most"),
        (["-host", "a=192.0.2.1", "-host", "b=192.0.2.1"], "-host b=192.0.2.1: a has this address"),
        (
            ["-host", "a=192.0.2.1", "-client", "b=192.0.2.2"],
            "Make and start the servers first. Then run this command again with -client",
        ),
        (["-host", "a=192.0.2.1", "-host", "a=192.0.2.2"], "-host a=192.0.2.2: a has the address 192.0.2.1"),
    ],
)
def test_secure_refuses_invalid_arguments_and_creates_no_folder(
    run: Run, tmp_path: Path, words: list[str], error: str
) -> None:
    folder = tmp_path / "secured"
    code, stdout, stderr = run("secure", str(folder), *words)
    assert (code, stdout, stderr) == (1, "", error.replace("DIR", str(folder)) + "\n")
    assert not folder.exists()


def test_secure_refuses_a_folder_with_unrelated_or_damaged_content(run: Run, tmp_path: Path) -> None:
    (tmp_path / "thesis.txt").write_text("")
    code, _, stderr = run("secure", str(tmp_path), *THREE)
    assert code == 1 and stderr.startswith(f"{tmp_path} holds other things.")
    assert [path.name for path in tmp_path.iterdir()] == ["thesis.txt"]
    secured(run, tmp_path / "new", *THREE)
    assert "docker1 is there already, in another" in run("secure", str(tmp_path / "new"), "-datacenter=dc2", *THREE)[2]
    (tmp_path / "cluster.json").write_text("{")
    code, _, stderr = run("secure", str(tmp_path), *THREE)
    assert code == 1 and stderr.startswith(f"{tmp_path}/cluster.json is damaged: ")


def test_second_datacenter_is_configured_to_join_and_replicate_from_the_primary(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    cluster = SecuredFolder.open(folder)
    assert cluster is not None
    cluster.cluster.others.append(SecuredDatacenter("dc2", 2, {"paris1": "192.0.2.11", "paris2": "192.0.2.12"}))
    cluster.write({"paris1": "first", "paris2": "second"})
    config = load([f"-config-dir={folder}/paris2/etc/pyconsul.d"])
    assert (config.datacenter, config.primary_datacenter, config.bootstrap_expect) == ("dc2", "dc1", 2)
    assert (config.join.retry, config.join.retry_wan) == (("192.0.2.11",), ("192.0.2.1", "192.0.2.2", "192.0.2.3"))
    assert config.acl.enable_token_replication
    assert (config.acl.tokens.replication, config.acl.tokens.initial_management) == ("second", "")
    assert config.encrypt_key == load([f"-config-dir={folder}/docker1/etc/pyconsul.d"]).encrypt_key
    code, _, stderr = run("secure", str(folder), "-datacenter=dc3", "-client=new=192.0.2.20")
    assert code == 1 and "Name the hosts of the datacenter dc3" in stderr
    assert "paris1" in secured(run, folder, "-renew")


@pytest.mark.parametrize(
    ("name", "address", "in_the_way"),
    [
        ("docker1", "192.0.2.4", "docker1 has the address 192.0.2.1"),
        ("docker4", "192.0.2.1", "docker1 has this address"),
    ],
)
def test_secure_replaces_a_host_of_the_same_name_or_address_only_with_the_remove_flag(
    run: Run, tmp_path: Path, name: str, address: str, in_the_way: str
) -> None:
    folder, new = tmp_path / "secured", f"-host={name}={address}"
    secured(run, folder, *THREE)
    before = contents(folder)
    code, _, stderr = run("secure", str(folder), new)
    assert (code, stderr) == (1, f"-host {name}={address}: {in_the_way}. To replace that host, add -remove docker1\n")
    assert contents(folder) == before
    assert f"{folder}/{name}/etc/pyconsul.d root@{address}:/etc\n" in secured(run, folder, "-remove=docker1", new)
    config = load([f"-config-dir={folder}/{name}/etc/pyconsul.d"])
    assert (config.node_name, config.join.retry) == (name, ("192.0.2.2", "192.0.2.3"))
    assert (config.bootstrap_expect, config.acl.tokens.initial_management) == (0, ""), "it must only join"
    certificate = x509.load_pem_x509_certificate(Path(config.tls.https.cert_file).read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert ip_address(address) in names.get_values_for_type(x509.IPAddress)
    assert {path.name for path in folder.glob("docker*")} == {name, "docker2", "docker3"}
    assert "https://192.0.2.2:8501" in (folder / "use.sh").read_text()
    assert all(contents(folder)[path] == data for path, data in before.items() if path.startswith("docker2/"))


def test_replacement_host_gets_the_datacenter_of_the_removed_host(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul_cli.commands.secure._tokens", lambda _, __, names: dict.fromkeys(names, "secret"))
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    secured(run, folder, "-datacenter=dc2", "-host=paris1=192.0.2.11", "-host=paris2=192.0.2.12")
    code, _, stderr = run("secure", str(folder), "-remove=docker1", "-remove=paris1", "-host=new=192.0.2.13")
    assert (code, stderr) == (1, "The removed hosts are in dc1 and dc2. Name that of the new ones: -datacenter\n")
    advice = secured(run, folder, "-remove=paris1", "-host=paris1=192.0.2.13")
    assert "pyconsul force-leave -http-addr=https://192.0.2.12:8501 -prune paris1\n" in advice
    config = load([f"-config-dir={folder}/paris1/etc/pyconsul.d"])
    assert (config.datacenter, config.bootstrap_expect, config.join.retry) == ("dc2", 0, ("192.0.2.12",))


def test_removing_a_host_deletes_only_its_generated_files_and_excludes_it_from_renewals(
    run: Run, tmp_path: Path
) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    (folder / "docker3/etc/pyconsul.d/own.hcl").write_text("# mine\n")
    assert "force-leave -http-addr=https://192.0.2.1:8501 -prune docker3" in secured(run, folder, "-remove=docker3")
    assert "docker3" not in secured(run, folder, "-renew")
    assert contents(folder / "docker3") == {"etc/pyconsul.d/own.hcl": b"# mine\n"}


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["-remove=docker1", "-remove=dokcer2"], "-remove dokcer2: there is no such host"),
        (["-remove=docker1", "-host=docker1=192.0.2.2"], "-host docker1=192.0.2.2: docker2 has this address"),
        (["-remove=docker1", "-remove=docker2", "-remove=docker3"], "-remove docker3: it is the only server of dc1"),
        (["-remove=docker1", "-renew"], "-remove cannot be combined with -renew or -rotate"),
    ],
)
def test_secure_with_an_invalid_remove_flag_fails_and_changes_no_file(
    run: Run, tmp_path: Path, words: list[str], error: str
) -> None:
    folder = tmp_path / "secured"
    secured(run, folder, *THREE)
    before = contents(folder)
    code, _, stderr = run("secure", str(folder), *words)
    assert code == 1 and stderr.startswith(error)
    assert contents(folder) == before
