"""``/v1/operator/keyring``: manages the gossip encryption keys of all members. See docs/operate/tls.md."""

import re
from collections.abc import Sequence
from typing import Any

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import AsyncHandler, GlobalEndpoint, Route
from pyconsul.api.forwarding import ALWAYS_SERVED
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.codec.fields import ANY, TEXT, UNSIGNED, Field, Reader, a_map
from pyconsul.codec.numbers import parse_bool
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.response import EMPTY, Response, json_response
from pyconsul.server.backend import KeyOperation, KeyringResponse

RELAY_FACTOR_MAX = 5
_is_number = re.compile(r"[+-]?[0-9]{1,18}").fullmatch

KEY = (
    Field("Key", "key", TEXT),
    Field("Token", "", ANY),
    Field("RelayFactor", "", UNSIGNED),
    Field("LocalOnly", "", ANY),
)


async def list_keys(call: Call) -> Response:
    replies = await _in_all_pools(call, "list", "", _relay_factor(call), _local_only(call))
    _raise_errors(replies)
    return json_response([_fields(reply) for reply in replies])


async def install(call: Call) -> Response:
    return await _change(call, "install")


async def use(call: Call) -> Response:
    return await _change(call, "use")


async def remove(call: Call) -> Response:
    return await _change(call, "remove")


async def _change(call: Call, operation: KeyOperation) -> Response:
    relay_factor = _relay_factor(call)
    if _local_only(call):
        raise CallerError("Invalid use of local-only: local-only can only be set for list requests")
    _raise_errors(await _in_all_pools(call, operation, call.fields.get("key", ""), relay_factor, local_only=False))
    return EMPTY


async def _in_all_pools(
    call: Call, operation: KeyOperation, key: str, relay_factor: int, local_only: bool
) -> list[KeyringResponse]:
    """Runs a keyring operation in the WAN gossip pool, then in the LAN pool of each datacenter.

    With ``local_only``, it runs only in this datacenter's LAN pool.
    """
    replies = await call.api.backend.agent.keyring(operation, key, relay_factor, local_only)
    if local_only or not call.api.is_server:
        return replies
    others = call.api.server.remote_datacenters
    return replies + await others.keyring(operation, key, relay_factor, call.effective_token)


def _relay_factor(call: Call) -> int:
    text = call.query.get("relay-factor")
    if not text:
        return 0
    if not _is_number(text):
        why = f"strconv.Atoi: parsing {quote(text)}: invalid syntax"
        raise CallerError(f"Error parsing relay factor: {why}")
    if not 0 <= int(text) <= RELAY_FACTOR_MAX:
        raise CallerError(f"Invalid relay-factor: Relay factor must be in range: [0, {RELAY_FACTOR_MAX}]")
    return int(text)


def _local_only(call: Call) -> bool:
    text = call.query.get("local-only")
    if not text:
        return False
    try:
        return parse_bool(text)
    except DecodeError as error:
        raise CallerError(f"Error parsing local-only: {error}") from error


def _fields(reply: KeyringResponse) -> dict[str, Any]:
    fields: dict[str, Any] = {"WAN": reply.wan, "Datacenter": reply.datacenter, "Segment": ""}
    if reply.messages:
        fields["Messages"] = a_map(reply.messages)
    keys, primary = a_map(reply.keys), a_map(reply.primary_keys)
    return fields | {"Keys": keys, "PrimaryKeys": primary, "NumNodes": reply.nodes}


def _raise_errors(replies: Sequence[KeyringResponse]) -> None:
    """Combines the errors that the gossip pools reported, if there are any, and raises them as a CallerError (500)."""
    texts = []
    for reply in replies:
        if reply.error:
            pool = "WAN" if reply.wan else f"{reply.datacenter} (LAN)"
            texts.append(f"{pool} error: {reply.error}")
            texts += [f"{node}: {message}" for node, message in sorted(reply.messages.items())]
    if texts:
        head = f"{len(texts)} error{'' if len(texts) == 1 else 's'} occurred:"
        raise CallerError(head + "".join(f"\n\t* {text}" for text in texts) + "\n\n", 500)


_ONE_KEY = Body(Reader(KEY, go="agent.keyringArgs"), error_prefix="Request decode failed: ")


def _changing(handler: AsyncHandler, summary: str) -> GlobalEndpoint:
    return GlobalEndpoint(handler, summary, "keyring:write", "relay-factor", body=_ONE_KEY, forwarding=ALWAYS_SERVED)


ROUTES = (
    Route(
        "/v1/operator/keyring",
        GET=GlobalEndpoint(
            list_keys,
            "The keys of gossip encryption",
            "keyring:read",
            "relay-factor local-only",
            list_of(ANY_OBJECT),
            forwarding=ALWAYS_SERVED,
        ),
        POST=_changing(install, "Installs a key"),
        PUT=_changing(use, "Encrypts with an installed key from now on"),
        DELETE=_changing(remove, "Removes a key"),
    ),
)
