"""No field of a call is ignored by accident.

Every method is called with arguments that note which of their fields are looked up. Each field that Consul's source
declares is one of these, or Consul's own handler of the read does not use it either, or ``IGNORED`` has the reason.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from compat.real_consul.go_structs import GoStructs, package_text
from pyconsul.codec import protobuf
from pyconsul.net.http.response import text_response
from pyconsul.rpc.consul import auto_config, snapshots, subscription_messages
from pyconsul.rpc.consul.auto_encrypt import SIGN, AutoEncrypt, InsecureHandlers
from pyconsul.rpc.consul.dispatch import RpcDispatcher
from pyconsul.rpc.consul.endpoints import ENDPOINTS, EndpointRequest, RpcEndpoints
from pyconsul.rpc.consul.handlers import handler_for
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import RpcCall, pack
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend, tokens_of
from tests.kit.memory import MemoryAgent
from tests.kit.processes import MANAGEMENT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


IGNORED = {
    r".* AllowNotModifiedResponse": "it permits a shorter reply; the whole one is always right",
    r".* (.*\.)?(\w*NS|Namespace|\w*Partition|Segment|\w*SamenessGroups?)": "only Consul Enterprise has these",
    r"\S+ (Session\.)?(Create|Modify)Index|.*DirEnt\.(Create|Lock)Index": "the servers set these indexes",
    r"(ACL\.(Authorize|BootstrapTokens)|Internal\.EventFire) AllowStale": "no reads: nothing is stale",
    r"ACL\.ReplicationStatus (AllowStale|RequireConsistent)": "the leader always answers, as in Consul",
    r"ACL\.TokenClone Create": "a clone is always new",
    r".* (Source|Agent)\.Datacenter": "the node is looked up in this datacenter; if it is not here, nothing is sorted",
    r"(Catalog|Health)\.\w+ Source\.Ip|.* Agent\.Ip": "only prepared queries go by an address, and by that in Source",
    r"PreparedQuery\.Explain Agent\..*": "templates take only the agent's segment from it",
    r"(Catalog\.VirtualIPForService|Internal\.ExportedServicesForPeer) PeerName": "the reply is empty for everybody",
    r"(FederationState\.\w+|Internal\.AssignManualServiceVIPs) .*": "the method is refused",
    r"ConnectCA\.ConfigurationSet (Index|Op|ProviderState\..*|Roots\..*)": "for Consul's log; agents leave them empty",
    r"Intention\.Apply Mutation\.ID": "for Consul's log; agents leave it empty",
    r"Health\.ServiceChecks TagFilter": "Consul refuses it, and agents never set it",
    r"Intention\.Check Check\.SourceType": "there is only one type",
    r"Internal\.GatewayIntentions Match\.Type": "Consul, too, always matches destinations here",
    r"Operator\.RaftRemovePeerBy(Address ID|ID Address)": "Consul fills it in from the other one",
    r"Session\.(Get|Renew) Session": "the name of SessionID at agents before 1.7",
}
"""Patterns for "METHOD FIELD", and the reason."""

IGNORED_IN_PROTOBUF = {
    "SubscribeRequest": {"Namespace", "Partition"},
    "AutoConfigRequest": {"Segment", "Partition", "ConsulToken"},
}
"""Only Consul Enterprise has namespaces, partitions and segments. Consul does not look at ``ConsulToken`` either."""

RECORDS = {
    "ACLAuthMethod", "ACLAuthorizationRequest", "ACLBindingRule", "ACLPolicy", "ACLRole", "ACLToken", "AutopilotConfig",
    "CAConfiguration", "HealthCheck", "Intention", "Locality", "MeshGatewayConfig", "NodeService", "PreparedQuery",
    "ServiceCheck", "SourceIntention", "TxnCheckOp", "TxnIntentionOp", "TxnNodeOp", "TxnServiceOp", "TxnSessionOp",
}  # fmt: skip
"""They go whole to the reader of a JSON body."""

OPERATIONS = {
    "Op": ["set", "cas", "lock", "create", "update", "upsert", "delete", "destroy"],
    "Operation": ["list", "install"],
    "TokenIDType": ["accessor", "secret"],
}
"""Values of the fields that decide which others count."""

NEEDS = {
    "Filter": "filter",
    "MinQueryIndex": "index",
    "MaxQueryTime": "wait",
    "AllowStale": "stale",
    "RequireConsistent": "consistent",
}
"""These are read for all endpoints. They count only where the endpoint has this parameter."""


USED_BY = {
    "Token": "",
    "Datacenter": "ForwardRPC",
    "AllowStale": "ForwardRPC",
    "RequireConsistent": "lockingQuery|lockingquery",
    "MinQueryIndex": "lockingQuery|lockingquery",
    "MaxQueryTime": "lockingQuery|lockingquery",
    "AllowNotModifiedResponse": "lockingQuery|lockingquery",
}
"""Calls by which Consul's handlers use a field without naming it."""


class GoSource(GoStructs):
    """``methods``: the type of each one's argument."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder / "agent/structs")
        self.methods: dict[str, str] = {}
        self._bodies: dict[str, str] = {}
        for owner, name, body in re.findall(
            r"^func (?:\(\w+ \*?(\w+)\) )?(\w+)(\(.*?)^\}", package_text(folder / "agent/consul"), re.M | re.S
        ):
            self._bodies[f"{owner}.{name}"] = body
            if found := re.match(r"\(\s*\w+ \*?(?:structs\.)?([\w.{}]+),\s*\w+ \*", body):
                self.methods[f"{owner}.{name}"] = found[1]

    def code_of(self, method: str) -> str:
        """Its handler, and the functions to which that passes the argument as a whole."""
        body = self._bodies[method]
        called = set(re.findall(r"(\w+)(?:\(|\([^()]*, )\*?args[,)]", body)) - {"ForwardRPC"}
        return body + "".join(code for name, code in self._bodies.items() if name.partition(".")[2] in called)

    def is_used(self, method: str, path: str) -> bool:
        """By Consul. Writes put their whole argument into the log."""
        field, code = path.partition(".")[0], self.code_of(method)
        if "MinQueryIndex" not in dict(self.fields(self.methods[method])):
            return True
        return bool(re.search(rf"\.{field}\b|{USED_BY.get(field, '$^')}", code))

    def is_struct(self, kind: str) -> bool:
        return kind in self.structs and kind not in RECORDS

    def paths(self, struct: str, before: str = "") -> Iterator[str]:
        for name, kind in self.fields(struct):
            inner = kind.removeprefix("[]")
            yield from self.paths(inner, f"{before}{name}.") if self.is_struct(inner) else [before + name]


class Noting(dict[Any, Any]):
    """Notes the paths of the fields that are looked up, or gone through."""

    def __init__(self, seen: set[str], before: str = "", names: Iterable[str] = ()) -> None:
        self._seen, self._before, self._names = seen, before, names

    def get(self, name: Any, default: Any = None) -> Any:
        self._seen.add(f"{self._before}{name}")
        return super().get(name, default)

    def __contains__(self, name: object) -> bool:
        self._seen.add(f"{self._before}{name}")
        return super().__contains__(name)

    def items(self) -> Any:
        self._seen.update(self._before + name for name in self._names)
        return super().items()


def argument(go: GoSource, struct: str, seen: set[str], before: str = "") -> Noting:
    """With all structs in it, and nothing else."""
    made = Noting(seen, before, dict(go.fields(struct)))
    for name, kind in go.fields(struct):
        if go.is_struct(inner := kind.removeprefix("[]")):
            part = argument(go, inner, seen, f"{before}{name}.")
            made[name] = part if inner == kind else [part]
    return made


def variants(go: GoSource, struct: str) -> Iterator[dict[str, Any]]:
    """Fields that are set together: each operation with each other field."""
    fields = dict(go.fields(struct))
    values = {"bool": True, "string": "x", "uint64": 1, "int": 1}
    singles = [{name: values[kind]} for name, kind in fields.items() if kind in values and name != "Datacenter"]
    operations = [{name: value} for name in OPERATIONS.keys() & fields for value in OPERATIONS[name]]
    return (
        {"Token": MANAGEMENT, **single, **operation} for operation in operations or [{}] for single in [{}, *singles]
    )


def request() -> str:
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier("spiffe://x/agent/client/dc/dc1/id/a")])
    builder = x509.CertificateSigningRequestBuilder(x509.Name([])).add_extension(names, critical=False)
    return builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM).decode()


class NotingEndpoints(RpcEndpoints):
    """Notes what is asked of endpoints, and has none of it done."""

    asked: list[EndpointRequest]

    def request(self, time_slices: TimeSlices, asked: EndpointRequest, *more: Any) -> Any:
        self.asked.append(asked)
        return text_response(500, "noted")


async def fields_read(go: GoSource, endpoints: NotingEndpoints, method: str) -> set[str]:
    answers = (
        InsecureHandlers(endpoints, AutoEncrypt(gossip_key=str, is_allowed=True))
        if method == SIGN
        else RpcDispatcher(endpoints)
    )
    struct, read = go.methods[method], set[str]()
    for fields in variants(go, struct):
        seen, endpoints.asked = set[str](), []
        given = argument(go, struct, seen)
        given.update(fields, CSR=request(), Kind="service-defaults")
        done = asyncio.get_running_loop().create_future()
        answers.begin(RpcCall(method, 1, given), TimeSlices(SystemClock()), done.set_result)
        await done
        for asked in endpoints.asked:
            parameters = ENDPOINTS[asked.endpoint].declared.parameters
            seen -= {field for field, parameter in NEEDS.items() if parameter not in parameters}
            unknown = {name for name, _ in asked.query} - {*parameters, "filter"}
            assert not unknown, f"{method} gives {asked.endpoint} parameters that it does not have"
        read |= seen
    return read


@pytest.fixture
async def endpoints() -> AsyncIterator[NotingEndpoints]:
    backend = LocalBackend()
    resolver = await tokens_of(backend, MANAGEMENT)
    made = NotingEndpoints(MemoryAgent(backend=backend, resolver=resolver).publisher, "dc1")
    made.asked = []
    yield made
    backend.consensus.close()


async def test_every_rpc_argument_field_that_consul_uses_is_read_or_listed_as_ignored(
    consul_source: Path, endpoints: NotingEndpoints
) -> None:
    go = GoSource(consul_source)
    served = {
        name for name in go.methods if name in {*METHODS.by_method, SIGN} or handler_for(name, Argument({}), None)
    }
    assert len(served) > 70
    unread = []
    for method in sorted(served):
        paths = set(go.paths(go.methods[method])) - await fields_read(go, endpoints, method)
        unread += [f"{method} {path}" for path in sorted(paths) if go.is_used(method, path)]
    unlisted = {each for each in unread if not any(re.fullmatch(pattern, each) for pattern in IGNORED)}
    assert unlisted <= {"ConfigEntry.ResolveServiceConfig Upstreams"}, "only agents before 1.7 set this field"


@pytest.mark.storage
async def test_snapshot_rpc_handler_reads_every_field_of_consuls_snapshot_request(
    consul_source: Path, endpoints: NotingEndpoints, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = set[str]()
    monkeypatch.setattr(snapshots, "Argument", lambda value: Argument(Noting(seen)))
    connection = snapshots.SnapshotConnection(endpoints, TimeSlices(SystemClock()))
    connection.connection_made(Mock())
    connection.data_received(pack({}))
    connection.connection_lost(None)
    assert set(GoSource(consul_source).paths("SnapshotRequest")) - seen == set()


def test_every_protobuf_request_field_is_read_or_listed_as_ignored(
    consul_source: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The messages are read in the order of IGNORED_IN_PROTOBUF."""
    seen: list[set[str]] = []

    def read(message: bytes, read: Any = protobuf.read) -> Noting:
        seen.append(set())
        fields = Noting(seen[-1])
        fields.update(read(message))
        return fields

    for module in (protobuf, auto_config):
        monkeypatch.setattr(module, "read", read)
    subscription_messages.decode_request(protobuf.integer(1, 1) + protobuf.text(2, "web"))
    del seen[1:]  # These are of a nested message that Consul 1.12 lacks.
    auto_config.decode_auto_config_request(b"")
    source = "".join(file.read_text() for file in consul_source.glob("proto/*/*.proto"))
    for (message, ignored), numbers in zip(IGNORED_IN_PROTOBUF.items(), seen, strict=True):
        (body,) = re.findall(rf"^message {message} \{{(.*?)^\}}", source, re.M | re.S)
        fields = re.findall(r"^\s*\w+ (\w+) = (\d+)", body, re.M)
        assert {name for name, number in fields if number not in numbers} == ignored, message
