"""Tests before a migration whether the client agents will be able to use the new servers.

The probes act like a client agent: they gossip with its key, and make RPC calls with its TLS and ``auto_encrypt``
settings.
"""

import os
import socket
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pyconsul.errors import DecodeError, PeerError
from pyconsul.gossip.keyring import Keyring, parse_key
from pyconsul.gossip.messages import Ack, Ping
from pyconsul.gossip.packet import RECEIVED_MAX, Security, decode_packet, encode_packet
from pyconsul.net.frames import CERTIFICATE_PROTOCOL, TLS_PROTOCOL
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.server.connect.spiffe import AGENT, SpiffeId
from pyconsul.system.pem import blocks, load_ca_file, use_certificate, use_pem
from pyconsul_cli.migration.cluster import ClusterMember, ClusterView
from pyconsul_cli.migration.settings import AUTO_CONFIG, RPC_TLS
from pyconsul_cli.migration.verdict import Verdict

TIMEOUT_SECONDS = 10.0
PINGS, PING_TIMEOUT_SECONDS = 5, 1.0
PINGS_AT_ONCE = 32
REPLY_BYTES_MAX = 1 << 20
PLAIN_RPC = b"\x00"
NAME_ONE = "name an agent's certificate by -agent-cert and -agent-key"
NODE = "pyconsul-migrate"
ANY_TRUST_DOMAIN = "11111111-2222-3333-4444-555555555555.consul"
"""A placeholder SPIFFE trust domain, since agents request a certificate before they know the real one."""


class AgentFiles(NamedTuple):
    """The paths of a client agent's TLS files. A path is empty if the operator did not give it."""

    ca: str = ""
    certificate: str = ""
    key: str = ""


def silent_members(members: dict[str, ClusterMember], key: str) -> list[str]:
    """Returns the members whose gossip port does not answer a UDP ping or accept a TCP connection.

    A ping does not change a member's state. ``key`` is the gossip key, or "" without encryption.
    """
    security = Security(os.urandom, Keyring([parse_key(key)]) if key else None, verify_incoming=False)

    def answers(name: str) -> bool:
        member = members[name]
        with socket.socket(_family(member), socket.SOCK_DGRAM) as udp:
            udp.settimeout(PING_TIMEOUT_SECONDS)
            for number in range(1, PINGS + 1):
                with suppress(OSError, DecodeError):  # A network error or an undecodable reply counts as no answer.
                    ping = encode_packet([Ping(name, number).encode()], security, False, False)
                    udp.sendto(ping, (member.host, member.port))
                    if any(isinstance(each, Ack) for each in decode_packet(udp.recv(RECEIVED_MAX), security).messages):
                        # Joining uses TCP, so check that the TCP port is open as well.
                        socket.create_connection((member.host, member.port), TIMEOUT_SECONDS).close()
                        return True
        return False

    with ThreadPoolExecutor(PINGS_AT_ONCE) as pool:
        return [name for name, answered in zip(members, pool.map(answers, members), strict=True) if not answered]


class RpcProbe:
    """A probe that makes RPC calls to each new server, as a client agent of the old cluster would."""

    def __init__(self, old: ClusterView, new: ClusterView, files: AgentFiles, other_ca_files: list[str]) -> None:
        """Derives the agents' TLS requirements from the old cluster's settings.

        ``other_ca_files`` names further files in which to look for the CA of the old servers.
        """
        self._old, self._new, self._files = old, new, files
        settings = old.settings
        self._datacenter: str = settings.get("datacenter", "")
        self._server_name = f"server.{self._datacenter}.{settings.get('domain', 'consul').strip('.')}"
        self._auto_encrypt = bool(settings.get("auto_encrypt.allow_tls"))
        self._needs_certificate = bool(settings.get(f"{RPC_TLS}verify_incoming"))
        self._needs_tls = (
            self._auto_encrypt
            or self._needs_certificate
            or any(settings.get(key) for key in (f"{RPC_TLS}verify_outgoing", f"{AUTO_CONFIG}enabled"))
        )
        self._ca_files = [*other_ca_files, *_ca_files(old), *_ca_files(new)]

    def run(self, token: str, has_old_state: bool = False) -> Verdict:
        """Calls each new server, with and without TLS as the agents would, and returns the problems found.

        ``has_old_state`` says that the old cluster's state, including its CA, has been restored on the new servers.
        They must then accept certificates that the old servers have signed. Raises ConfigError for unusable TLS files.
        """
        verdict = Verdict()
        for name, server in sorted(self._new.servers.items()):
            try:
                if not self._needs_certificate:
                    with _connection(server) as plain:
                        plain.sendall(PLAIN_RPC)
                        _call(plain, "Status.Leader", {})
            except (OSError, PeerError) as error:
                verdict.blockers.append(f"agents could not call {name} at {server.rpc_address}: {error}")
                continue
            if self._needs_tls or self._old.settings.get(f"{RPC_TLS}cert_file"):
                try:
                    self._try_tls(server, token, has_old_state)
                except (OSError, PeerError) as error:
                    found = verdict.blockers if self._needs_tls else verdict.losses
                    found.append(f"agents with TLS could not call {name} at {server.rpc_address}: {error}")
        if self._needs_certificate and not self._files.certificate:
            verdict.add(self._compare_ca_files())
        return verdict

    def _compare_ca_files(self) -> Verdict:
        """Checks that the new servers trust every CA that the old ones do, for when no agent certificate is at hand.

        This needs the CA files of both clusters on this host. Without them, the uncertainty is reported as a loss,
        unless the agents use ``auto_encrypt``.
        """
        paths = _ca_files(self._old), _ca_files(self._new)
        old, new = ({each for path in some for each in _certificates_in(path)} for some in paths)
        if old and new and (paths[0] != paths[1] or (_is_here(self._old.itself) and _is_here(self._new.itself))):
            lacking = sorted(_short(each.subject) for each in old - new)
            return Verdict([f"the new servers' ca_file lacks {name}: add it, or {NAME_ONE}" for name in lacking])
        if self._auto_encrypt:
            return Verdict()
        return Verdict(losses=[f"it is unknown whether the new servers accept the agents' certificates: {NAME_ONE}"])

    def _try_tls(self, server: ClusterMember, token: str, has_old_state: bool) -> None:
        """Calls a server over TLS with each kind of client certificate that the agents may present.

        Raises OSError or PeerError if a handshake or a call fails.
        """
        context = self._agent_context(server)
        with _connection(server, CERTIFICATE_PROTOCOL, context, self._server_name):
            pass  # the handshake verifies the server
        contexts = [] if self._needs_certificate else [context]
        signers = [server, self._old.itself] if has_old_state else [server]
        trusted = []
        for signer in signers if self._auto_encrypt else ():
            identity, authorities = self._sign(signer, token)
            contexts.append(self._agent_context(server))
            use_pem(contexts[-1], identity)
            trusted.append(authorities)
        lacking = trusted[-1] - trusted[0] if trusted else set()
        if lacking and self._needs_certificate and not self._files.certificate:
            raise PeerError(f"its ca_file lacks {_short(lacking.pop().subject)}: add it, or {NAME_ONE}")
        if self._files.certificate:
            contexts.append(self._agent_context(server))
            use_certificate(contexts[-1], self._files.certificate, self._files.key)
        for context in contexts:
            try:
                with _connection(server, TLS_PROTOCOL, context, self._server_name) as secure:
                    secure.sendall(PLAIN_RPC)
                    _call(secure, "Status.Leader", {})
            except (OSError, PeerError) as error:
                raise PeerError(f"it does not accept the agent's certificate: compare ca_file ({error})") from error

    def _agent_context(self, server: ClusterMember) -> ssl.SSLContext:
        """Returns a TLS context that verifies servers as the client agents do.

        It trusts the CA in -agent-ca-file, or else only the issuer of the old servers' certificate.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.check_hostname = bool(self._old.settings.get(f"{RPC_TLS}verify_server_hostname"))
        if self._files.ca:
            load_ca_file(context, self._files.ca)
            return context
        try:
            old = _certificate_of(self._old.itself)
        except OSError as error:
            raise PeerError(
                f"their CA is unknown, because {self._old.itself.rpc_address} cannot be asked ({error}): name it by "
                "-agent-ca-file"
            ) from error
        new = _certificate_of(server)
        context.check_hostname |= self._server_name in _names(old)
        if _issuer(old) != _issuer(new):
            raise PeerError(
                f"its certificate is of another CA ({_short(new.issuer)}) than that of the old servers: if "
                "the agents' ca_file is good for both, name it by -agent-ca-file"
            )
        # If no CA file is found, trust the server's own certificate. The handshake still checks its validity period,
        # and its names if `check_hostname` is set.
        anchors = [each for path in self._ca_files for each in _certificates_in(path) if _has_signed(each, old)]
        der = serialization.Encoding.DER
        context.load_verify_locations(cadata=b"".join(each.public_bytes(der) for each in anchors or [new]))
        return context

    def _sign(self, server: ClusterMember, token: str) -> tuple[str, set[x509.Certificate]]:
        """Requests a client certificate from a server, as an agent with ``auto_encrypt`` does.

        Returns the certificate and its key as one PEM text, and the server's CAs. Raises PeerError on failure.
        """
        key = ec.generate_private_key(ec.SECP256R1())
        uri = x509.UniformResourceIdentifier(SpiffeId(AGENT, self._datacenter, NODE).uri(ANY_TRUST_DOMAIN))
        builder = x509.CertificateSigningRequestBuilder(x509.Name([]))
        request = builder.add_extension(x509.SubjectAlternativeName([uri]), critical=False).sign(key, hashes.SHA256())
        pem = serialization.Encoding.PEM
        argument = {"Datacenter": self._datacenter, "CSR": request.public_bytes(pem).decode(), "Token": token}
        context = self._agent_context(server)
        try:
            with _connection(server, CERTIFICATE_PROTOCOL, context, self._server_name) as secure:
                reply = _call(secure, "AutoEncrypt.Sign", argument)
        except (OSError, PeerError) as error:
            raise PeerError(f"auto_encrypt gets no certificate from {server.rpc_address}: {error}") from error
        private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        authorities = _certificates("\n".join(reply.get("ManualCARoots") or ()).encode())
        return f"{reply['IssuedCert']['CertPEM']}\n{private.decode()}", set(authorities)


@contextmanager
def _connection(
    server: ClusterMember, first_byte: int = 0, context: ssl.SSLContext | None = None, name: str | None = None
) -> Iterator[socket.socket]:
    """Connects to a server's RPC port. With a ``context``, sends ``first_byte`` and then starts TLS. Raises OSError."""
    with socket.create_connection((server.host, server.rpc_port), TIMEOUT_SECONDS) as plain:
        if context is None:
            yield plain
            return
        plain.sendall(bytes([first_byte]))
        with context.wrap_socket(plain, server_hostname=name) as secure:
            yield secure


def _call(connection: socket.socket, method: str, argument: dict[str, Any]) -> Any:
    """Makes one msgpack RPC call and returns its result. Raises OSError or PeerError on failure."""
    connection.sendall(pack({"ServiceMethod": method, "Seq": 1}) + pack(argument))
    reader = ValueReader(REPLY_BYTES_MAX, 2)
    while not reader.is_complete():
        if not (data := connection.recv(REPLY_BYTES_MAX)):
            raise PeerError("it has closed the connection")
        reader.feed(data)
    head, result = reader.take()
    if not isinstance(head, dict) or head.get("Error"):
        raise PeerError(head["Error"] if isinstance(head, dict) else "this is no RPC port")
    return result


def _certificate_of(server: ClusterMember) -> x509.Certificate:
    """Fetches the TLS certificate of a server's RPC port, without verifying it. Raises OSError on failure."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with _connection(server, CERTIFICATE_PROTOCOL, context) as secure:
        assert isinstance(secure, ssl.SSLSocket)
        return x509.load_der_x509_certificate(secure.getpeercert(binary_form=True) or b"")


def _ca_files(cluster: ClusterView) -> list[str]:
    """Returns the paths of the CA files that a cluster's servers use. They may exist here, if this host is a server."""
    file, folder = (cluster.settings.get(f"{RPC_TLS}{key}") for key in ("ca_file", "ca_path"))
    return [file] if file else [str(path) for path in Path(folder).glob("*")] if folder else []


def _certificates_in(path: str) -> list[x509.Certificate]:
    try:
        return _certificates(Path(path).read_bytes()) if Path(path).is_file() else []
    except OSError:
        return []  # This user may not read the file.


def _certificates(pem: bytes) -> list[x509.Certificate]:
    """Parses the certificates in PEM data, skipping invalid blocks as the servers do."""
    found = []
    for block in blocks(pem):
        with suppress(ValueError):
            found.append(x509.load_pem_x509_certificate(block.text.encode()))
    return found


def _has_signed(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _issuer(certificate: x509.Certificate) -> tuple[x509.Name, list[bytes | None]]:
    """Returns the name and the key ID of the CA that issued a certificate."""
    values = [each.value for each in certificate.extensions]
    return certificate.issuer, [each.key_identifier for each in values if isinstance(each, x509.AuthorityKeyIdentifier)]


def _short(name: x509.Name) -> str:
    return ",".join(each.rfc4514_string() for each in name.get_attributes_for_oid(x509.NameOID.COMMON_NAME) or name)


def _names(certificate: x509.Certificate) -> list[str]:
    values = [each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
    return [name for value in values for name in value.get_values_for_type(x509.DNSName)]


def _is_here(server: ClusterMember) -> bool:
    """Returns whether the server's address belongs to this host."""
    try:
        socket.create_server((server.host, 0), family=_family(server)).close()
    except OSError:
        return False
    return True


def _family(member: ClusterMember) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in member.host else socket.AF_INET
