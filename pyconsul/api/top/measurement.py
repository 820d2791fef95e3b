"""Measures this server's load and memory for one ``/v1/operator/top`` request.

The report contains no secrets, and no names that the request's token may not read.
"""

import asyncio
from contextlib import suppress

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.call import UNCHECKED
from pyconsul.api.context import Api
from pyconsul.api.load_meter import RequestLabel
from pyconsul.api.top.groupings import GROUPINGS, NAME_BYTES_MAX, Groupings
from pyconsul.api.top.sizes import prefix_sizes, table_sizes
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import PyconsulError
from pyconsul.model.top import (
    KEY,
    SECONDS_MAX,
    Load,
    LoadClient,
    LoadResource,
    LoadRow,
    LoadToken,
    ServerLoad,
    TopOptions,
    TopReport,
)
from pyconsul.server.backend import resolve_token
from pyconsul.system.memory import memory_bytes
from pyconsul.system.time_slices import in_steps

NO_MEMBER = ("", "")


async def measure(api: Api, secret: str, options: TopOptions) -> TopReport:
    """Measures this server's load for ``options.seconds``, and returns the report.

    Raises PyconsulError if that fails, for example because the token lacks ``operator:read``.
    """
    access = UNCHECKED if api.resolver is None else await resolve_token(api.resolver, secret)
    access.require("operator:read")
    counts = _LoadCounts(api, access, await _members_by_address(api), options.prefix)
    prefix, clock = options.prefix, api.clock
    with api.meter.reading(counts.add):
        keys_before = api.consensus.store.kv.under(prefix) if options.with_state else None
        began, cpu_before = clock.monotonic(), clock.cpu()
        await asyncio.sleep(min(SECONDS_MAX, options.seconds))
        store = api.consensus.store
        server = ServerLoad(api.backend.node_name, "", api.consensus.is_leader, clock.cpu() - cpu_before)
        report = TopReport(clock.monotonic() - began, [server])
        if keys_before is not None:
            readable = access.authorizer.readable(prefix, counts.key_permission)
            keys = keys_before.within(readable), store.kv.under(prefix).within(readable)
    async for watch in in_steps(list(api.meter.watches)):
        counts.add({watch.label: Load(watches=1)})
    server.total = counts.total
    with suppress(OSError):  # If the memory usage cannot be read, it is reported as 0.
        _, server.resident_bytes = memory_bytes()
    server.buffers = {
        "key-history": store.history.size + store.history.unpaged_size,
        "change-feed": store.watches.feed.size + store.watches.recent.size,
        **{name: size() for name, size in api.meter.buffers.items()},
    }
    report.by = counts.groupings.heaviest()
    if options.with_state:
        report.tables, report.prefixes = await table_sizes(store), await prefix_sizes(prefix, *keys)
    return report


async def _members_by_address(api: Api) -> dict[str, tuple[str, str]]:
    """Maps the address of each live gossip member to its node name and, if it is remote, its datacenter.

    An address that several members share maps to ``NO_MEMBER``.
    """
    found: dict[str, tuple[str, str]] = {}
    own = api.backend.datacenter
    for wan in (False, True):
        async for member in in_steps(api.backend.agent.members(wan)):
            remote = member.tags.get("dc", own) if wan else ""
            if remote != own and member.alive:
                node = member.name.removesuffix(f".{remote}") if wan else member.name
                found[member.address] = NO_MEMBER if member.address in found else (node, remote)
    return found


class _LoadCounts:
    """The load counted during one measurement.

    Secrets, and names that the token ``reader`` may not read, are removed from request labels before the load is
    grouped.
    """

    def __init__(self, api: Api, reader: ResolvedToken, members: dict[str, tuple[str, str]], prefix: bytes) -> None:
        self.total = Load()
        self.groupings = Groupings(prefix)
        self.key_permission = "key:list" if api.config.acl.enable_key_list_policy else "key:read"
        self._resolver = api.resolver
        self._allows = reader.allows
        self._members = members

    def add(self, loads: dict[RequestLabel, Load]) -> None:
        for label, load in loads.items():
            subject = LoadRow(
                client=self._client(label), token=self._token(label), route=label.route, resource=self._resource(label)
            )
            self.total.add(load)
            for grouping in GROUPINGS:
                self.groupings.add(grouping, subject, load)

    def _client(self, label: RequestLabel) -> LoadClient:
        node, datacenter = self._members.get(label.address, NO_MEMBER)
        node = node if datacenter else label.node or node
        readable = node[:NAME_BYTES_MAX] if self._allows("node:read", node) else ""
        return LoadClient(label.protocol, label.address, readable, datacenter)

    def _token(self, label: RequestLabel) -> LoadToken | None:
        if self._resolver is None:
            return None
        try:
            token = self._resolver.resolve(label.secret)
        except PyconsulError:
            return LoadToken("", "")
        return LoadToken(token.accessor_id, token.name if self._allows("acl:read", "") else "")

    def _resource(self, label: RequestLabel) -> LoadResource | None:
        if not label.kind:
            return None
        is_readable = self._allows(self.key_permission if label.kind == KEY else f"{label.kind}:read", label.name)
        return LoadResource(label.kind, to_text(label.name[:NAME_BYTES_MAX]) if is_readable else None)
