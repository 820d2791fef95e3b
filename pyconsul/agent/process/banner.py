"""The text that the agent prints before its log."""

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.schema import SERVED
from pyconsul.config.sections import Ports, TlsProtocolConfig
from pyconsul.config.setting import keys_of
from pyconsul.version import BUILD_DATE, CONSUL_API_VERSION, VERSION

_COLON_COLUMN = 22
_CLIENT_PORTS = (("http", "HTTP"), ("https", "HTTPS"), ("grpc", "gRPC"), ("grpc_tls", "gRPC-TLS"), ("dns", "DNS"))
STARTING = "==> Starting Consul agent..."
PROGRAM = f"{'Program':>{_COLON_COLUMN}}: 'pyconsul {VERSION}'"
"""The one line that Consul's banner lacks. It comes last, so that the others keep their places."""
LOG_FOLLOWS = "==> Log data will now stream in as it occurs:"


def banner(config: RuntimeConfig, node_id: str) -> str:
    """Returns the startup banner, which ends with an empty line. It is not printed if the log is in JSON.

    Its line ``Version`` has the version of the supported Consul API, because scripts read it.
    """
    tls = config.tls
    segment = "<all>" if config.server else ""
    client = " ".join(config.addresses.client)
    auto = tls.auto_encrypt or tls.auto_encrypt_allow
    internal = f"{_outgoing(tls.internal_rpc)} (Verify Hostname: {_go(tls.verify_server_hostname)})"
    rows = [
        ("Version", f"'{CONSUL_API_VERSION}'"),
        ("Build Date", f"'{BUILD_DATE.replace('T', ' ').replace('Z', ' +0000 UTC')}'"),
        ("Node ID", f"'{node_id}'"),
        ("Node name", f"'{config.node_name}'"),
        ("Datacenter", f"'{config.datacenter}' (Segment: '{segment}')"),
        ("Server", f"{_go(config.server)} (Bootstrap: {_go(config.bootstrap)})"),
        ("Client Addr", f"[{client}] ({_open_ports(config.ports)})"),
        ("Cluster Addr", f"{config.addresses.advertise} (LAN: {config.ports.serf_lan}, WAN: {config.ports.serf_wan})"),
        ("Gossip Encryption", _go(bool(config.encrypt_key))),
        ("Auto-Encrypt-TLS", _go(auto)),
        ("ACL Enabled", _go(config.acl.enabled)),
        *([("Reporting Enabled", "false")] if config.server else []),
        ("ACL Default Policy", config.acl.default_policy),
        ("HTTPS TLS", _tls(tls.https, _outgoing(tls.https))),
        ("gRPC TLS", _tls(tls.grpc, "")),
        ("Internal RPC TLS", _tls(tls.internal_rpc, internal)),
    ]
    lines = [f"{label:>{_COLON_COLUMN}}: {value}" for label, value in rows]
    return "\n".join((STARTING, *lines, PROGRAM, "", LOG_FOLLOWS, "", ""))


def _open_ports(ports: Ports) -> str:
    """Formats the client ports for the banner. A protocol that is not served shows -1, whatever is configured."""
    served = {name for name, key in keys_of(Ports).items() if key.effect == SERVED}
    return ", ".join(f"{title}: {getattr(ports, name) if name in served else -1}" for name, title in _CLIENT_PORTS)


def _tls(part: TlsProtocolConfig, outgoing: str) -> str:
    return f"Verify Incoming: {_go(part.verify_incoming)}{outgoing}, Min Version: {part.tls_min_version}"


def _outgoing(part: TlsProtocolConfig) -> str:
    return f", Verify Outgoing: {_go(part.verify_outgoing)}"


def _go(value: bool) -> str:
    return "true" if value else "false"
