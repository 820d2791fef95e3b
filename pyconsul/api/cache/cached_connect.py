"""Serves ``/v1/agent/connect/…`` from a client agent's cache. See docs/reference/agent-cache.md, "Connect".

``_roots`` and ``_authorize`` are used as ``Endpoint.from_cache``, and may raise CallerError.
"""

from collections.abc import Callable

import msgspec

from pyconsul.api.blocking import in_task, respond_after
from pyconsul.api.cache.agent_cache import AgentCache, CacheKey
from pyconsul.api.cache.cached import CacheControl
from pyconsul.api.cache.cached_requests import cached_response
from pyconsul.api.call import Call
from pyconsul.api.mesh.authorize import AUTHORIZE, AUTHORIZE_BODY, DECISIONS, Decisions, connection_of
from pyconsul.api.mesh.connect_ca import AGENT_ROOTS
from pyconsul.api.params import read_options, reject_tenancy
from pyconsul.net.http.response import Answer, Response, json_response
from pyconsul.net.http.response_info import NO_INFO, with_cache_status
from pyconsul.server.backend import ReadMode


def _roots(cache: AgentCache, call: Call, forward: Callable[[], Answer]) -> Answer:
    """Serves the Connect CA roots from the cache, or forwards the request if it is a consistent read.

    Reading the roots needs no permission, so all tokens share one cache entry for the local datacenter.
    """
    call.options = read_options(call)
    if call.options.mode is ReadMode.CONSISTENT:
        return forward()
    key = CacheKey(AGENT_ROOTS.encode(), (), "", vital=True)
    if call.datacenter not in ("", call.api.backend.datacenter):
        key = key._replace(parameters=((b"dc", call.datacenter.encode()),), token=call.effective_token)
    return in_task(cached_response(cache, call, key, CacheControl()))


def _authorize(cache: AgentCache, call: Call, forward: Callable[[], Answer]) -> Answer:
    """Authorizes a Connect connection from the cached intention decisions for its target service.

    This agent checks the request's token, subject to the ACL down policy. The server also checks it for each fetch.
    """
    if read_options(call).mode is ReadMode.CONSISTENT:
        return forward()
    reject_tenancy(call)
    call.fields = AUTHORIZE_BODY.read(call)

    async def respond() -> Answer:
        call.authorize()
        connection = connection_of(call)
        key = CacheKey(DECISIONS.encode(), ((b"name", connection.target.encode()),), call.effective_token, vital=True)
        found = await cache.get(key, CacheControl())
        if isinstance(found, Response):
            # Forward the request after a 4xx: a token may be allowed to authorize connections but not to read
            # intentions.
            return forward() if found.status < 500 else found
        known = await found.result.derived(Decisions, _decode)
        return json_response(known.decide(connection), info=with_cache_status(NO_INFO, found.age))

    prepare = call.caller.prepare_token_resolution(call.token, None)
    if prepare is None:
        return in_task(respond())
    return respond_after(prepare, call.caller.time_slices, lambda _: in_task(respond()))


async def _decode(body: bytes) -> Decisions:
    return msgspec.json.decode(body, type=Decisions)


FROM_CACHE = {AUTHORIZE: _authorize, AGENT_ROOTS: _roots}
"""The cache handlers for those paths below ``/v1/agent/`` whose data only servers have."""
