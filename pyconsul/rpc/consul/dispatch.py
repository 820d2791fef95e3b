"""Dispatches each RPC call: to an endpoint, to a handler of its own, or to a remote datacenter."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Protocol

from pyconsul.api.errors import error_response
from pyconsul.api.load_meter import MeteredSlices
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.net.http.response import Deferred, Response, StreamedResponse
from pyconsul.net.http.streaming import LARGE_BYTES
from pyconsul.peer_errors import FORWARDED_PREFIX, without_rpc_prefix
from pyconsul.rpc.consul.accounting import counting, label_of
from pyconsul.rpc.consul.config_entries import argument_of, packed_argument
from pyconsul.rpc.consul.endpoints import RpcEndpoints, error_of, has_value
from pyconsul.rpc.consul.handlers import declaration_of, handler_for
from pyconsul.rpc.consul.large_replies import Fill, LargeReplies
from pyconsul.rpc.consul.methods import METHODS, RpcBinding
from pyconsul.rpc.consul.methods.mappings import read_options
from pyconsul.rpc.consul.reply_encoding import append_forwarded, append_result, encode_result, format_for
from pyconsul.rpc.consul.token_resolution import is_resolution
from pyconsul.rpc.wire import hops
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import EMPTY_RESULT, RpcCall, as_bytes, encode_reply, pack
from pyconsul.rpc.wire.router import WanRouter, timeout_for
from pyconsul.server.tokens import forwarded_secret
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.names import RPC_REQUEST, RPC_REQUEST_ERROR

Reply = bytes | bytearray
OnReply = Callable[[Reply], None]
"""A callback that takes the encoded reply. It is called once, possibly before ``begin`` returns."""

_TOKEN_METHODS = ("ACL.TokenRead", "ACL.PolicyResolve", "ACL.RoleResolve")
"""The methods that are forwarded to the primary datacenter if this datacenter stores no ACL tokens."""


class CallHandler(Protocol):
    def begin(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        """Starts serving a call. Returns a handle that cancels it, or None if ``done`` has already been called."""


class RpcDispatcher:
    """Serves the calls of Consul's client agents and of remote servers."""

    def __init__(self, endpoints: RpcEndpoints, large: LargeReplies | None = None) -> None:
        self._endpoints = endpoints
        self._large = large or LargeReplies()
        metrics = endpoints.api.metrics
        self._requests, self._errors = metrics.count(RPC_REQUEST), metrics.count(RPC_REQUEST_ERROR)
        self._meter = endpoints.api.meter

    def begin(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        self._requests.total += 1
        if not self._meter.is_on:
            return self._begin(call, time_slices, done)
        metered = MeteredSlices(time_slices, self._meter, label_of(call, time_slices.address))
        self._meter.count_request(metered.label, call.size)
        return metered.run(self._begin, call, metered, counting(done, metered))

    def _begin(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        try:
            argument = argument_of(call.argument)
            if call.method in _TOKEN_METHODS and (primary := self._endpoints.api.primary_of_tokens):
                argument = Argument(
                    {**argument.fields, "Datacenter": primary, **hops.next_hop(argument.number(hops.FIELD))}
                )
                call = call._replace(argument=argument.fields)
            datacenter, router = argument.text("Datacenter"), self._endpoints.router
            if call.method == "ACL.TokenList" and self._endpoints.api.primary_of_tokens not in ("", datacenter):
                datacenter = ""  # the endpoint forwards to the primary, whichever datacenter is named
            if router is not None and datacenter not in ("", router.datacenter):
                if not _resolves_token(call.method, argument):
                    self._admit(call.method)
                return self._forward(router, datacenter, call, argument, time_slices, done)
            handler = handler_for(call.method, argument, time_slices)
            if handler is not None:
                self._admit(call.method)
                return reply_later(call, partial(handler, self._endpoints.api, argument), time_slices, done)
            binding = METHODS.serving(call.method, argument)
            request = binding.decode_request(argument)
            if argument.number(hops.FIELD):
                request = request._replace(query=(*request.query, (hops.PARAMETER, str(argument.number(hops.FIELD)))))
            answer = self._endpoints.request(
                time_slices, request, as_bytes(argument.token), argument.data("Datacenter"), None, format_for(binding)
            )
        except (CallerError, DecodeError, RecursionError) as error:
            self._errors.total += isinstance(error, DecodeError | RecursionError)
            done(encode_reply(call, EMPTY_RESULT, str(error)))
            return None

        if isinstance(answer, Response):
            return self._reply(call, binding, answer, time_slices, done)
        pending = answer

        def on_response(response: Response) -> None:
            if (building := self._reply(call, binding, response, time_slices, done)) is not None:
                pending.hand_over(building)

        pending.then(on_response)
        return pending

    def _admit(self, method: str) -> None:
        """Applies the request rate limit to a call, and raises CallerError if it is exceeded."""
        if (limits := self._endpoints.api.request_limits).is_on:
            limits.admit(declaration_of(method).request_limit, method)

    def _reply(
        self, call: RpcCall, binding: RpcBinding, response: Response, time_slices: TimeSlices, done: OnReply
    ) -> Deferred | None:
        if has_value(response) and (isinstance(response, StreamedResponse) or len(response.body) > LARGE_BYTES):
            return self._reply_in_steps(call, partial(append_result, binding, response), time_slices, done)
        done(_small_reply(call, binding, response))
        return None

    def _reply_in_steps(self, call: RpcCall, fill: Fill, time_slices: TimeSlices, done: OnReply) -> Deferred:
        build = partial(self._large.build, encode_reply(call, b""), fill, time_slices)
        return _reply_in_task(call, build, time_slices, done)

    def relay(self, call: RpcCall, result: Any, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        """Replies to a forwarded call with the other server's result, or with its PyconsulError.

        Returns a handle that cancels the reply, or None if ``done`` has already been called.
        """
        if isinstance(result, PyconsulError):
            done(encode_reply(call, EMPTY_RESULT, FORWARDED_PREFIX + without_rpc_prefix(str(result))))
            return None
        return self._reply_in_steps(call, partial(append_forwarded, result), time_slices, done)

    def _forward(
        self,
        router: WanRouter,
        datacenter: str,
        call: RpcCall,
        argument: Argument,
        time_slices: TimeSlices,
        done: OnReply,
    ) -> Deferred:
        """Forwards a call to a remote datacenter, changing nothing but its ACL token.

        Raises CallerError if no server of that datacenter is reachable.
        """

        def on_reply(result: Any) -> None:
            if (relaying := self.relay(call, result, time_slices, done)) is not None:
                pending.hand_over(relaying)

        payload, secret = call.argument, forwarded_secret(self._endpoints.api.resolver, argument.token)
        if secret != argument.token:
            fields = argument.with_token(secret)
            payload = packed_argument(fields) if isinstance(payload, str) else fields
        is_read, seconds = "MinQueryIndex" in argument.fields, timeout_for(argument.fields)
        pending = Deferred(router.begin(datacenter, call.method, payload, on_reply, is_read, seconds).cancel)
        return pending


def _resolves_token(method: str, argument: Argument) -> bool:
    is_by_secret = method == "ACL.TokenRead" and argument.text("TokenIDType") == "secret"
    return is_by_secret and is_resolution(read_options(argument))


def reply_later(call: RpcCall, work: Callable[[], Awaitable[Any]], time_slices: TimeSlices, done: OnReply) -> Deferred:
    """Runs ``work`` in a task, and replies to the call with its result or error."""
    time_slices.end()  # The task can only start in the next iteration of the event loop.

    async def reply() -> bytes:
        return encode_reply(call, pack(await work()))

    return _reply_in_task(call, reply, time_slices, done)


def _reply_in_task(
    call: RpcCall, reply: Callable[[], Awaitable[Reply]], time_slices: TimeSlices, done: OnReply
) -> Deferred:
    async def run() -> None:
        try:
            data = await reply()
        except Exception as error:
            data = _error_reply(call, error)
        done(data)

    return Deferred(asyncio.get_running_loop().create_task(time_slices.charged(run())).cancel)


def _small_reply(call: RpcCall, binding: RpcBinding, response: Response) -> bytes:
    if response.status == 404 and binding.error_for_404:
        return encode_reply(call, EMPTY_RESULT, binding.error_for_404)
    if not has_value(response) and not (binding.may_miss and response.status == 404):
        return encode_reply(call, EMPTY_RESULT, error_of(response))
    try:
        return encode_reply(call, encode_result(binding, response))
    except Exception as error:  # Without a reply, the caller would wait until its timeout.
        return _error_reply(call, error)


def _error_reply(call: RpcCall, error: Exception) -> bytes:
    why = str(error) if isinstance(error, PyconsulError) else error_of(error_response(error))
    return encode_reply(call, EMPTY_RESULT, why)
