"""``/v1/connect/ca/…``: the Connect CA, its roots and leaf certificates.

See docs/reference/http/mesh.md, "Connect".
"""

from pyconsul.api.blocking import BlockedRequest, Wake, WatchHandle, in_task, wait_seconds
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.context import Api
from pyconsul.api.endpoint import AgentEndpoint, AnyHandler, BlockingRead, Handler, Read, Route, Write, require_argument
from pyconsul.api.errors import error_response
from pyconsul.api.forwarding import UNLIMITED
from pyconsul.api.guards import argument
from pyconsul.api.mesh.vital_reads import VitalRead
from pyconsul.api.params import blocking_options
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.api.state_query import read_info
from pyconsul.codec import json
from pyconsul.codec.duration import SECOND
from pyconsul.codec.fields import FLAG, OBJECT, TEXT, Field, Reader, as_dict
from pyconsul.codec.numbers import parse_bool
from pyconsul.codec.times import format_time
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.local.leaf_certificates import LeafCertificate, LeafCertificateCache
from pyconsul.model.ca import PROVIDER, ROOT
from pyconsul.net.http.response import Answer, Deferred, Response, json_response
from pyconsul.server.backend import ReadMeta
from pyconsul.state.store import Store

AGENT_ROOTS = "/v1/agent/connect/ca/roots"
PEM_HEAD = b"Content-Type: application/pem-certificate-chain\r\n"
CONNECT_IS_OFF = "Connect must be enabled in order to use this endpoint"


class RootRead(BlockingRead):
    """A read endpoint that first initializes the Connect CA if there is no root certificate yet."""

    def _wrap_handler(self, handler: AnyHandler) -> Handler:
        read = super()._wrap_handler(handler)

        async def begin_and_read(call: Call) -> Response | Deferred:
            try:
                await call.api.backend.ca.begin()
            except PyconsulError as error:
                return error_response(error, info=self.declared.error_info)
            return read(call)

        def respond(call: Call) -> Answer:
            if call.api.consensus.store.ca.current is None and call.api.config.connect.enabled:
                return in_task(begin_and_read(call))
            return read(call)

        return respond


class AgentRootRead(VitalRead, RootRead):
    """The endpoint for the CA roots below ``/v1/agent/``, which falls back to a stale read without a quorum."""


def check_enabled(api: Api) -> None:
    """Checks that Connect is enabled, and raises CallerError (500) if it is not."""
    if not api.config.connect.enabled:
        raise CallerError(CONNECT_IS_OFF, 500)


def roots(call: Call) -> CatalogQuery:
    """Lists the CA roots that services trust, and names the active root, which signs new certificates."""
    check_enabled(call.api)
    return CatalogQuery(call.options.mode, index=lambda store: store.ca.index, watch=watch_tables("ca"), body=_roots)


class PemQuery(CatalogQuery):
    """A query that responds with only the CA's root certificates, as concatenated PEM."""

    __slots__ = ()

    def respond(self, store: Store, meta: ReadMeta) -> Response:
        authority = store.ca.current
        certificates = "".join(root.certificate for root in authority.roots) if authority else ""
        return Response(200, certificates.encode(), PEM_HEAD, info=read_info(self.index(store), meta))


def roots_or_pem(call: Call) -> CatalogQuery:
    """Lists the CA roots as JSON or, with ``?pem``, as concatenated PEM certificates."""
    read = roots(call)
    return PemQuery(call.options.mode, index=read.index, watch=read.watch, body=_roots) if wants_pem(call) else read


def wants_pem(call: Call) -> bool:
    pem = call.query.get("pem")
    try:
        return bool(pem) and parse_bool(pem)
    except DecodeError as error:
        raise CallerError("The 'pem' query parameter must be a boolean value") from error


def _roots(store: Store) -> bytes:
    authority = store.ca.current
    if authority is None:  # a snapshot without a root was restored while the query blocked
        return json.encode({"ActiveRootID": "", "TrustDomain": "", "Roots": []})
    return json.encode(
        {
            "ActiveRootID": authority.roots[0].id,
            "TrustDomain": authority.trust_domain,
            "Roots": authority.published_roots(lambda root: as_dict(ROOT.serialize(root))),
        }
    )


async def configuration(call: Call) -> Response:
    check_enabled(call.api)
    await call.read()
    while (authority := call.api.consensus.store.ca.current) is None:
        await call.api.backend.ca.begin()
    config = dict(authority.config)
    answer = {
        "Provider": PROVIDER,
        "Config": config,
        "State": config.pop("test_state", None),  # the built-in provider has no other state
        "ForceWithoutCrossSigning": False,
        "CreateIndex": authority.create_index,
        "ModifyIndex": authority.modify_index,
    }
    return json_response(answer)


async def configure(call: Call) -> Response:
    """Replaces the configuration of the Connect CA.

    Changing the private key rotates the root, and the old root cross-signs the new one.
    """
    check_enabled(call.api)
    await call.api.backend.ca.configure(call.fields.get("provider", ""), call.fields.get("config", {}))
    return Response(200)


class LeafQuery:
    """A blocking query for a service's leaf certificate, which returns after the next renewal."""

    def __init__(self, certificates: LeafCertificateCache, service: str, index: int) -> None:
        self._certificates = certificates
        self._service = service
        self._index = index

    def has_changed(self) -> bool:
        cached = self._certificates.get(self._service)
        return cached is None or cached.index > self._index

    def watch(self, wake: Wake) -> WatchHandle:
        return self._certificates.watch(self._service, wake)

    def respond(self) -> Response:
        cached = self._certificates.get(self._service)
        if cached is None:
            return error_response(CallerError("the certificate has expired and could not be renewed", 500))
        return _leaf(self._service, cached)


def leaf(call: Call) -> Answer:
    """Responds with a service's leaf certificate and its private key. Only this agent stores the key."""
    check_enabled(call.api)
    index, wait_ns = blocking_options(call.query)
    certificates, service = call.api.backend.certificates, call.argument_text
    certificates.secrets[service] = call.effective_token
    if certificates.get(service) is None:
        return in_task(_first_leaf(certificates, service))
    read = LeafQuery(certificates, service, index)
    if read.has_changed():
        return read.respond()
    return BlockedRequest(call, read, wait_seconds(call.api, wait_ns))


async def _first_leaf(certificates: LeafCertificateCache, service: str) -> Response:
    return _leaf(service, await certificates.obtain(service))


def _leaf(service: str, cached: LeafCertificate) -> Response:
    certificate = cached.certificate
    fields = {
        "SerialNumber": certificate.serial,
        "CertPEM": certificate.chain,
        "PrivateKeyPEM": cached.private_key,
        "Service": service,
        "ServiceURI": certificate.uri,
        "ValidAfter": format_time(certificate.not_before * SECOND),
        "ValidBefore": format_time(certificate.not_after * SECOND),
        "CreateIndex": cached.index,
        "ModifyIndex": cached.index,
    }
    return json_response(fields, info=read_info(cached.index, ReadMeta(True, 0, False)))


CONFIGURATION = Reader(
    (
        Field("Provider", "provider", TEXT),
        Field("Config", "config", OBJECT),
        Field("ForceWithoutCrossSigning", "", FLAG),
    ),
    strict=False,
)

ROUTES = (
    Route("/v1/connect/ca/roots", GET=RootRead(roots_or_pem, "The roots that services trust", "", "pem", ANY_OBJECT)),
    Route(
        AGENT_ROOTS, GET=AgentRootRead(roots, "The roots that services trust", "", "", ANY_OBJECT, forwarding=UNLIMITED)
    ),
    Route(
        "/v1/agent/connect/ca/leaf/{service}",
        GET=AgentEndpoint(
            leaf,
            "A certificate for a service, with its private key",
            "service:write",
            "index wait",
            ANY_OBJECT,
            resource=argument,
            check=require_argument("Missing service name"),
        ),
    ),
    Route(
        "/v1/connect/ca/configuration",
        GET=Read(configuration, "The configuration of the certificate authority", "operator:write", "", ANY_OBJECT),
        PUT=Write(
            configure,
            "Replaces the configuration, and the root if the key changes",
            "operator:write",
            body=Body(CONFIGURATION),
        ),
    ),
)
