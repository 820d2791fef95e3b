"""From calls to what they ask of endpoints, and from there to results."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Iterable
from functools import lru_cache, partial
from typing import Any, Protocol

import msgspec

from pyconsul.api.errors import FORWARDED_PREFIX, error_response
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.net.http.large_answers import LARGE_BYTES
from pyconsul.net.http.response import Deferred, Response, StreamedResponse
from pyconsul.rpc.consul.config_entries import argument_of, packed_argument
from pyconsul.rpc.consul.endpoints import Endpoints, error_of, has_value, pieces_of, rows_in, told_by
from pyconsul.rpc.consul.large_replies import Fill, LargeReplies, Pause
from pyconsul.rpc.consul.methods import METHODS, RpcBinding
from pyconsul.rpc.consul.own import own_answer
from pyconsul.rpc.wire import hops
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import NOTHING, Call, as_bytes, encode_answer, pack, pack_list_head, pack_map_head
from pyconsul.rpc.wire.router import Neighbours, seconds_for
from pyconsul.system.time_slices import Turns

Reply = bytes | bytearray
Done = Callable[[Reply], None]
"""Takes the answer as it is sent; called once, perhaps at once."""

_decode = msgspec.json.decode
_LIST = struct.Struct(">BI")
"""The head of a list in its longest form, 0xDD and the length, so that the length can be filled in last."""

OF_TOKENS = ("ACL.TokenRead", "ACL.PolicyResolve", "ACL.RoleResolve")
"""Answered where the tokens are."""


class Answering(Protocol):
    def begin(self, call: Call, turns: Turns, done: Done) -> Deferred | None:
        """Returns what can be cancelled; None: it is answered already."""


class Answers:
    """Answers the calls of client agents."""

    def __init__(self, endpoints: Endpoints, large: LargeReplies | None = None) -> None:
        self._endpoints = endpoints
        self._large = large or LargeReplies()

    def begin(self, call: Call, turns: Turns, done: Done) -> Deferred | None:
        try:
            given = argument_of(call.argument)
            if call.method in OF_TOKENS and (owner := self._endpoints.api(turns).primary_of_tokens):
                given = Argument({**given.given, "Datacenter": owner, **hops.one_more(given.number(hops.FIELD))})
                call = call._replace(argument=given.given)
            datacenter, neighbours = given.text("Datacenter"), self._endpoints.neighbours
            if call.method == "ACL.TokenList" and self._endpoints.api(turns).primary_of_tokens not in ("", datacenter):
                datacenter = ""  # the endpoint asks the primary, whichever is named
            if neighbours is not None and datacenter not in ("", neighbours.datacenter):
                return self._passed_on(neighbours, datacenter, call, given, turns, done)
            own = own_answer(call.method, given)
            if own is not None:
                return answer_later(call, partial(own, self._endpoints.api(turns), given), turns, done)
            binding = METHODS.serving(call.method, given)
            asked = binding.decode_request(given)
            if given.number(hops.FIELD):
                asked = asked._replace(query=(*asked.query, (hops.PARAMETER, str(given.number(hops.FIELD)))))
            answer = self._endpoints.ask(turns, asked, as_bytes(given.token), given.data("Datacenter"))
        except (CallerError, DecodeError, RecursionError) as error:
            done(encode_answer(call, NOTHING, str(error)))
            return None

        if isinstance(answer, Response):
            return self._reply(call, binding, answer, turns, done)
        waiting = answer

        def answered(response: Response) -> None:
            if (building := self._reply(call, binding, response, turns, done)) is not None:
                waiting.follow(building)

        waiting.then(answered)
        return waiting

    def _reply(self, call: Call, binding: RpcBinding, response: Response, turns: Turns, done: Done) -> Deferred | None:
        if has_value(response) and (isinstance(response, StreamedResponse) or len(response.body) > LARGE_BYTES):
            return self._reply_in_steps(call, partial(_fill_result, binding, response), turns, done)
        done(_answer(call, binding, response))
        return None

    def _reply_in_steps(self, call: Call, fill: Fill, turns: Turns, done: Done) -> Deferred:
        return _reply_later(call, partial(self._large.build, encode_answer(call, b""), fill, turns), done)

    def _passed_on(
        self, neighbours: Neighbours, datacenter: str, call: Call, given: Argument, turns: Turns, done: Done
    ) -> Deferred:
        """The servers of another datacenter answer, in their own words. Raises CallerError if none can be asked."""

        def told(result: Any) -> None:
            if isinstance(result, PyconsulError):
                done(encode_answer(call, NOTHING, FORWARDED_PREFIX + str(result).removeprefix(FORWARDED_PREFIX)))
            else:
                waiting.follow(self._reply_in_steps(call, partial(_fill_as_it_came, result), turns, done))

        argument, secret = call.argument, neighbours.forwarded_secret(given.token)
        if secret != given.token:
            fields = given.with_token(secret)
            argument = packed_argument(fields) if isinstance(argument, str) else fields
        is_read, seconds = "MinQueryIndex" in given.given, seconds_for(given.given)
        waiting = Deferred(neighbours.begin(datacenter, call.method, argument, told, is_read, seconds).cancel)
        return waiting


def answer_later(call: Call, work: Callable[[], Awaitable[Any]], turns: Turns, done: Done) -> Deferred:
    """``work`` returns the result."""
    turns.end()  # it begins in the next iteration of the event loop

    async def reply() -> bytes:
        return encode_answer(call, pack(await work()))

    return _reply_later(call, reply, done)


def _reply_later(call: Call, reply: Callable[[], Awaitable[Reply]], done: Done) -> Deferred:
    async def run() -> None:
        try:
            data = await reply()
        except Exception as error:
            why = str(error) if isinstance(error, PyconsulError) else error_of(error_response(error))
            data = encode_answer(call, NOTHING, why)
        done(data)

    return Deferred(asyncio.get_running_loop().create_task(run()).cancel)


def _answer(call: Call, binding: RpcBinding, response: Response) -> bytes:
    if not has_value(response) and not (binding.may_miss and response.status == 404):
        return encode_answer(call, NOTHING, error_of(response))
    return encode_answer(call, _result(binding, response))


async def _fill_result(binding: RpcBinding, response: Response, reply: bytearray, pause: Pause) -> None:
    """A list row by row. A value of another kind is gathered as JSON first."""
    begin, head, count = len(reply), 0, 0
    async for piece in pieces_of(response, pause):
        if len(reply) == begin and binding.field and piece.startswith(b"["):
            reply += _before(binding, response) + bytes(_LIST.size)
            head = len(reply) - _LIST.size
        if not head:
            reply += piece
            continue
        for rows in rows_in(piece):
            count += len(rows)
            await _fill_items((binding.shape(_decode(row)) for row in rows), reply, pause)
    if head:
        _LIST.pack_into(reply, head, 0xDD, count)
    else:
        reply[begin:] = _result(binding, Response(response.status, bytes(reply[begin:]), response.head))


async def _fill_as_it_came(result: Any, reply: bytearray, pause: Pause) -> None:
    """Only lists in a result are long."""
    if not isinstance(result, dict):
        reply += pack(result)
        return
    reply += pack_map_head(len(result))
    for name, value in result.items():
        reply += pack(name)
        if not isinstance(value, list):
            reply += pack(value)
            continue
        reply += pack_list_head(len(value))
        await _fill_items(value, reply, pause)


async def _fill_items(items: Iterable[Any], reply: bytearray, pause: Pause) -> None:
    paused = len(reply)
    for item in items:
        reply += pack(item)
        if len(reply) - paused > LARGE_BYTES:
            paused = len(reply)
            await pause()


def _result(binding: RpcBinding, response: Response) -> bytes:
    value = response.body if has_value(response) and response.body else b"null"  # a few endpoints answer without a body
    if binding.join is not None:
        return pack(binding.join(_decode(value), told_by(response.head)))
    if binding.field is None:
        return pack(binding.shape(_decode(value)))
    if not binding.field:
        return pack({**told_by(response.head), **(binding.shape(_decode(value)) or {})})
    if not value.startswith(b"["):
        return _before(binding, response) + pack(binding.shape(_decode(value)))
    return _before(binding, response) + pack([binding.shape(row) for row in _decode(value)])


def _before(binding: RpcBinding, response: Response) -> bytes:
    """What a read tells of itself, and the name of the field with its answer."""
    return _packed_before(response.head, binding.field or "")


@lru_cache(maxsize=256)
def _packed_before(head: bytes, field: str) -> bytes:
    """Most reads between two writes tell the same."""
    told = told_by(head)
    fields = pack(told)[1:]  # the first byte is the size of the map, which has one field more
    return pack_map_head(len(told) + 1) + fields + pack(field)
