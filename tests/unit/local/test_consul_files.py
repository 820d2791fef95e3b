"""The folders of an agent of Consul: what was registered there goes on with ours."""

import hashlib
import json
from pathlib import Path
from typing import Any

import pytest

from pyconsul.local.persistence import LocalFiles
from pyconsul.model.catalog import CRITICAL, PASSING, Service

pytestmark = pytest.mark.storage

PROXY = {"DestinationServiceName": "shop", "DestinationServiceID": "s1", "Mode": "", "MeshGateway": {}, "Expose": {}}


def keep(folder: Path, id_: str, content: dict[str, Any], hashed: Any = hashlib.sha256) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    path: Path = folder / hashed(id_.encode()).hexdigest()
    path.write_text(json.dumps(content))
    return path


def of_service(id_: str, name: str, **more: Any) -> dict[str, Any]:
    fields = {
        "ID": id_, "Service": name, "Tags": None, "Address": "", "Meta": None, "Port": 80, "PeerName": "",
        "Weights": {"Passing": 3, "Warning": 2}, "EnableTagOverride": False, "Connect": {}, "CreateIndex": 0,
        "Proxy": {"Mode": "", "MeshGateway": {}, "Expose": {}}, "ModifyIndex": 0,
    }  # fmt: skip
    return {"Token": "secret", "Service": fields | more, "Source": "remote"}


def of_check(id_: str, service_id: str, kind: dict[str, Any] | None, **more: Any) -> dict[str, Any]:
    record = {
        "Node": "here", "CheckID": id_, "Name": f"the {id_}", "Status": "critical", "Notes": "n", "Output": "",
        "ServiceID": service_id, "Type": "", "Interval": "", "Timeout": "", "Definition": {},
    }  # fmt: skip
    return {"Check": record | more, "ChkType": kind, "Token": "", "Source": "remote"}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    keep(tmp_path / "services", "s1", of_service("s1", "shop", Meta={"b": "1", "a": "2"}))
    sidecar = of_service("s1-sidecar-proxy", "shop-sidecar-proxy", Kind="connect-proxy", Proxy=PROXY)
    keep(tmp_path / "services", "s1-sidecar-proxy", sidecar | {"LocallyRegisteredAsSidecar": True})
    (tmp_path / "services" / "configs").mkdir()
    ttl = {"CheckID": "t", "TTL": 10**10, "Interval": 0, "Header": None, "H2PingUseTLS": False, "ProxyHTTP": ""}
    keep(tmp_path / "checks", "t", of_check("t", "s1", ttl, Type="ttl"))
    http = {"HTTP": "http://127.0.0.1", "Interval": 7 * 10**9, "Header": {"A": ["b"]}, "OutputMaxSize": 4096}
    keep(tmp_path / "checks", "h", of_check("h", "", http, Type="http", Interval="7s", Timeout="0s"))
    keep(tmp_path / "checks", "m", of_check("m", "s1", None, Type="maintenance"))
    report = {"CheckID": "t", "Output": "fine", "Status": "passing", "Expires": 1797997553}
    keep(tmp_path / "checks" / "state", "t", report)
    return tmp_path


def test_the_services_and_checks_in_consuls_files_are_loaded(folder: Path) -> None:
    files = LocalFiles(folder)
    services, checks = files.load()
    by_id = {service.id: service for service in services}
    weights: dict[str, Any] = {"weights_passing": 3, "weights_warning": 2}
    assert by_id["s1"] == Service("", "s1", "shop", [], meta={"a": "2", "b": "1"}, port=80, **weights)
    sidecar = by_id["s1-sidecar-proxy"]
    assert sidecar.is_sidecar and sidecar.proxy is not None and sidecar.proxy["DestinationServiceID"] == "s1"
    assert files.load_secrets() == {"s1": "secret", "s1-sidecar-proxy": "secret"}
    found = {check.id: check for check in checks}
    timed, http, mark = (found[id_].definition for id_ in "thm")
    assert (timed.ttl_ns, timed.service_id, timed.name, timed.shows_times) == (10**10, "s1", "the t", False)
    assert (http.http, http.interval_ns, http.header, http.shows_times) == (
        "http://127.0.0.1", 7 * 10**9, {"A": ["b"]}, True,
    )  # fmt: skip
    assert (found["m"].kind, mark.kind, mark.notes, found["m"].status) == ("maintenance", "", "n", CRITICAL)
    [report] = files.load_reports().values()
    assert (report.check_id, report.status, report.output, report.until) == ("t", PASSING, "fine", 1797997553.0)


def test_reregistration_overrides_consuls_file_without_deleting_it(folder: Path) -> None:
    files = LocalFiles(folder)
    files.save_service(Service("here", "s1", "shop", port=81), "new")
    assert {service.id: service.port for service in files.load()[0]} == {"s1": 81, "s1-sidecar-proxy": 80}
    assert files.load_secrets()["s1"] == "new"
    assert (folder / "services" / hashlib.sha256(b"s1").hexdigest()).exists(), "for those who go back"


@pytest.mark.parametrize("hashed", [hashlib.sha256, hashlib.md5])
def test_deregistration_also_deletes_consuls_service_file(folder: Path, hashed: Any) -> None:
    """Consul 1.10 and older have other names."""
    path = keep(folder / "services", "old", of_service("old", "old"), hashed)
    files = LocalFiles(folder)
    assert "old" in {service.id for service in files.load()[0]}
    files.save_service(Service("here", "old", "old"))
    files.remove_service("old")
    assert "old" not in {service.id for service in files.load()[0]} and not path.exists()


def test_damaged_consul_file_is_reported_once_and_left_in_place(folder: Path) -> None:
    path = keep(folder / "services", "bad", {"Service": {"ID": "bad", "Port": "80"}})
    files, content = LocalFiles(folder), path.read_bytes()
    assert len(files.load()[0]) == 2 and list(files.damaged) == [path]
    assert files.set_aside() == [] and path.read_bytes() == content
    assert len(files.load()[0]) == 2 and not files.damaged


def test_damaged_service_file_does_not_fall_back_to_consuls_older_file(folder: Path) -> None:
    files = LocalFiles(folder)
    files.save_service(next(each for each in files.load()[0] if each.id == "s1"))
    [ours] = (folder / "services").glob("*.json")
    ours.write_bytes(b"")
    for _ in range(2):
        assert [each.id for each in files.load()[0]] == ["s1-sidecar-proxy"] and files.has_lost_service("s1")
        files.set_aside()


def test_the_files_of_a_later_consul_keep_tls_and_the_default_port_and_name_what_is_dropped(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    ports = [{"Name": "http", "Port": 8080, "Default": True}]
    keep(tmp_path / "services", "s1", of_service("s1", "shop", Port=0, Ports=ports, AI=None))
    tcp = {"TCP": "db:1", "TCPUseTLS": True, "Interval": 10**9, "Later": 1}
    keep(tmp_path / "checks", "t", of_check("t", "s1", tcp, Type="tcp"))
    (service,), (check,) = LocalFiles(tmp_path).load()
    assert (service.port, check.definition.tcp_use_tls) == (8080, True)
    assert [each.message.partition(" is unknown")[0] for each in caplog.records if "unknown" in each.message] == [
        "the field Ports of the stored service 's1'",
        "the field Later of the stored check 't'",
    ]
