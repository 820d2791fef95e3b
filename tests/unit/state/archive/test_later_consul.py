"""Snapshots of Consul after 1.16.1: what pyconsul does not know is named or refused, and nothing else is.

No such snapshot was available, so the records have the field names of Consul's documentation.
"""

import io
from pathlib import Path
from typing import Any

import msgpack
import pytest

from pyconsul.errors import DecodeError
from pyconsul.state.archive import kinds
from pyconsul.state.archive.preview import problems_in_consul, restore_warnings
from pyconsul.testing.local_thread import running_in_thread
from pyconsul_cli.main import main
from tests.unit.state.archive.harness import DATA, Record, archive, restored, warnings

pytestmark = pytest.mark.storage


def token(accessor: str, **more: Any) -> Record:
    return kinds.TOKEN, {"AccessorID": accessor, "SecretID": f"secret-{accessor}", **more}


def binding_rule(bind_type: str, name: str, **more: Any) -> Record:
    return kinds.BINDING_RULE, {"ID": "rule", "AuthMethod": "ci", "BindType": bind_type, "BindName": name, **more}


def config_entry(kind: str, **fields: Any) -> Record:
    pack = msgpack.Packer(use_bin_type=False).pack
    return kinds.CONFIG_ENTRY, pack(kind) + pack({"Entry": {"Kind": kind, "Name": "api", **fields}})


def intention(**header: Any) -> Record:
    permission = {"Action": "allow", "HTTP": {"Header": [{"Name": "team", **header}]}}
    return config_entry("service-intentions", Sources=[{"Name": "web", "Permissions": [permission]}])


def registration(**more: Any) -> Record:
    return kinds.REGISTRATION, {"Node": "db1", "Address": "192.0.2.1", **more}


def templated(template: str, name: str = "") -> list[Any]:
    return [{"TemplateID": "1", "TemplateName": template, "TemplateVariables": {"Name": name} if name else None}]


@pytest.mark.parametrize("file", sorted(DATA.glob("*.snap")), ids=lambda file: file.name)
def test_snapshots_of_consul_up_to_1_16_1_have_no_unknown_field(file: Path) -> None:
    assert [each for each in restore_warnings(io.BytesIO(file.read_bytes())) if "unknown" in each] == []


def test_unknown_fields_without_a_value_are_not_mentioned() -> None:
    service = {"ID": "db", "Service": "db", "Ports": None, "AI": {"Role": ""}, "Proxy": {"LocalServicePorts": []}}
    check = {"CheckID": "c", "Node": "db1", "Definition": {"SessionName": "", "TCPUseTLS": False}}
    records = token("a", Later=0, TemplatedPolicies=None), registration(Service=service, Check=check)
    assert warnings(*records, intention(Exact="a", Contains=""), config_entry("service-defaults", Hash=7)) == []


def test_the_refusal_names_every_unknown_field_that_may_restrict_access_with_its_records() -> None:
    records = (
        *(token(accessor, OnlyFrom=["10.0.0.0/8"]) for accessor in "ab"),
        (kinds.ROLE, {"ID": "r", "Name": "ops", "ServiceIdentities": [{"ServiceName": "web", "Until": 5}]}),
        intention(Contains="billing"),
        config_entry("service-defaults", Later=True),
    )
    with pytest.raises(DecodeError) as refusal:
        warnings(*records)
    assert str(refusal.value).splitlines()[1:-1] == [
        "  ServiceIdentities.Until of roles 'ops'",
        "  Sources.Permissions.HTTP.Header.Contains of service-intentions 'api'",
        "  OnlyFrom of tokens 'a', 'b'",
    ]
    assert len(restore_warnings(io.BytesIO(archive(*records)), drops_unknown_fields=True)) == 4


def test_the_command_restores_such_a_snapshot_only_with_its_flag_and_names_what_it_drops(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "later.snap"
    file.write_bytes(archive(token("a", OnlyFrom=["10.0.0.0/8"])))
    with running_in_thread() as site:
        address = f"-http-addr={site.address}"
        assert main(["kv", "put", address, "kept", "1"]) == 0
        assert main(["snapshot", "restore", address, str(file)]) == 1
        assert "-drop-unknown-fields" in capfd.readouterr().err
        assert main(["kv", "get", address, "kept"]) == 0
        assert main(["snapshot", "restore", address, "-drop-unknown-fields", "-bump-index=0", str(file)]) == 0
        assert "the field OnlyFrom of tokens 'a' is unknown to pyconsul" in capfd.readouterr().err
        assert main(["kv", "get", address, "kept"]) == 1


@pytest.mark.parametrize(
    ("record", "words"),
    [
        ((kinds.KEY, {"Key": "a", "Later": 1}), "Later of keys 'a'"),
        ((kinds.AUTH_METHOD, {"Name": "ci", "Type": "jwt", "TokenNameFormat": "x"}), "TokenNameFormat of auth methods"),
        (
            registration(Check={"CheckID": "c", "Node": "db1", "Definition": {"SessionName": "esm"}}),
            "Check.Definition.SessionName of registrations of nodes 'db1'",
        ),
        (token("a", TemplatedPolicies=templated("builtin/nomad-client")), "'builtin/nomad-client' is unknown"),
        (binding_rule("templated-policy", "builtin/api-gateway"), "'builtin/api-gateway' is unknown"),
        (binding_rule("group", "billing"), "unknown type 'group', and grants nothing"),
    ],
)
def test_what_cannot_widen_access_is_restored_with_one_warning(record: Record, words: str) -> None:
    (warning,) = warnings(record)
    assert words in warning


def test_a_config_entry_of_an_unknown_kind_is_refused_by_name() -> None:
    with pytest.raises(DecodeError, match="file-system-certificate"):
        warnings(config_entry("file-system-certificate"))


def test_a_service_gets_its_default_named_port_and_a_peers_instance_is_left_out() -> None:
    ports = [{"Name": "grpc", "Port": 9090, "Default": False}, {"Name": "http", "Port": 8080, "Default": True}]
    records = (
        registration(Service={"ID": "db", "Service": "db", "Port": 0, "Ports": ports}),
        registration(Node="theirs", PeerName="partner", Service={"ID": "db", "Service": "db", "PeerName": "partner"}),
    )
    catalog = restored(archive(*records)).catalog
    assert [(each.node, each.port) for each in catalog.instances("db")] == [("db1", 8080)]
    about_ports, about_peer = warnings(*records)
    assert "Service.Ports" in about_ports and "'partner'" in about_peer


def test_templated_policies_and_names_are_restored_and_named_as_a_loss_for_an_older_consul() -> None:
    data = archive(
        token("a", Name="agent", TemplatedPolicies=templated("builtin/node", "DB.1")),
        binding_rule("templated-policy", "builtin/service", BindVars={"Name": "${value.team}"}),
    )
    acl = restored(data).acl
    found = acl.tokens.get("secret-a")
    assert (found.name, [(each.template, each.name) for each in found.templated]) == (
        "agent",
        [("builtin/node", "DB.1")],
    )
    assert acl.binding_rules.get("rule").variables == {"Name": "${value.team}"}
    assert restore_warnings(io.BytesIO(data)) == problems_in_consul(io.BytesIO(data), (1, 17, 0)) == []
    assert len(problems_in_consul(io.BytesIO(data), (1, 16, 1))) == 2
