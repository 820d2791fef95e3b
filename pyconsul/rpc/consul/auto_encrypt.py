"""The methods that Consul's agents may call without a client certificate: ``auto_encrypt`` and ``auto_config``."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgspec

from pyconsul.api.blocking import response_of
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.response import Deferred
from pyconsul.rpc.consul.auto_config import AutoConfigRequest, decode_auto_config_request, initial_configuration
from pyconsul.rpc.consul.dispatch import OnReply, reply_later
from pyconsul.rpc.consul.endpoints import EndpointRequest, RpcEndpoints, error_of, has_value, whole_body
from pyconsul.rpc.consul.methods.mesh import ROOTS
from pyconsul.rpc.consul.signing import sign
from pyconsul.rpc.forwarding.agent_certificate import NOT_ALLOWED
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import EMPTY_RESULT, RpcCall, encode_reply
from pyconsul.system.time_slices import TimeSlices

SIGN, CONFIGURE = "AutoEncrypt.Sign", "AutoConfig.InitialConfiguration"


class AutoEncrypt(msgspec.Struct):
    """The server's settings for answering ``auto_encrypt`` and ``auto_config`` requests.

    ``roots`` holds the servers' CA certificates, in PEM. ``gossip_key`` returns the primary gossip encryption key, or
    an empty string if there is none.
    """

    gossip_key: Callable[[], str]
    is_allowed: bool = False
    roots: list[str] = []
    verify_server_hostname: bool = False


class InsecureHandlers:
    """The call handler for agents without a client certificate. It serves only ``auto_encrypt`` and ``auto_config``."""

    def __init__(self, endpoints: RpcEndpoints, settings: AutoEncrypt) -> None:
        self._endpoints = endpoints
        self._settings = settings

    def begin(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        work: Callable[[], Awaitable[Any]]
        try:
            if call.method == SIGN:
                work = partial(self._sign, Argument(call.argument), time_slices)
            elif call.method == CONFIGURE:
                work = partial(
                    self._configure,
                    decode_auto_config_request(Argument({"Message": call.argument}).data("Message")),
                    time_slices,
                )
            else:
                raise DecodeError(f"rpc: can't find method {call.method}")
        except DecodeError as error:
            done(encode_reply(call, EMPTY_RESULT, str(error)))
            return None
        return reply_later(call, work, time_slices, done)

    async def _configure(self, given: AutoConfigRequest, time_slices: TimeSlices) -> bytes:
        settings, api = self._settings, self._endpoints.api
        authority = await self._roots(time_slices) if api.config.connect.enabled else None
        return await initial_configuration(api, given, settings.gossip_key, authority, settings.roots)

    async def _sign(self, given: Argument, time_slices: TimeSlices) -> Any:
        settings, api = self._settings, self._endpoints.api
        if not settings.is_allowed:
            raise CallerError(NOT_ALLOWED, 500)
        theirs, ours = given.text("Datacenter"), api.backend.datacenter
        if theirs not in ("", ours):
            raise CallerError(
                f"mismatched datacenter (client_dc='{theirs}' server_dc='{ours}'); "
                "check client has same datacenter set as servers",
                500,
            )
        return {
            "IssuedCert": await sign(api, given),
            "ConnectCARoots": ROOTS(await self._roots(time_slices)),
            "ManualCARoots": settings.roots,
            "VerifyServerHostname": settings.verify_server_hostname,
        }

    async def _roots(self, time_slices: TimeSlices) -> Any:
        """Returns the roots of the service mesh's CA, as decoded JSON."""
        response = await response_of(
            self._endpoints.request(time_slices, EndpointRequest("GET /v1/connect/ca/roots"), b"", b"")
        )
        if not has_value(response):
            raise CallerError(error_of(response), 500)
        return msgspec.json.decode(await whole_body(response, time_slices))
