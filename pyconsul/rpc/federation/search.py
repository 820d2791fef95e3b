"""Queries remote datacenters: for DNS, the failover of prepared queries, the keyring and usage."""

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from pyconsul.acl.resolver import Resolver
from pyconsul.dns.names import CONNECT, INGRESS
from pyconsul.errors import DecodeError, NotFoundError, PyconsulError
from pyconsul.model.catalog import Health, Service
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.rpc.consul import responses
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.backend import KeyringResponse, LookupResult
from pyconsul.server.tokens import forwarded_secret
from pyconsul.system.log import pairs
from pyconsul.system.time_slices import in_steps

FAN_OUT_SECONDS = 20.0
"""The timeout of a call to all datacenters."""
SEARCH_SECONDS = 4.0
"""The timeout of a lookup. By then a DNS client has given up, and a prepared query should try the next datacenter."""


class RemoteSearch:
    """The implementation of ``RemoteDatacenters``, which queries other datacenters by Consul's RPC.

    ``nearest`` returns all datacenters sorted by distance, the local one first.
    """

    def __init__(
        self, router: WanRouter, resolver: Resolver | None, nearest: Callable[[], list[str]], logger: logging.Logger
    ) -> None:
        self._router = router
        self._resolver = resolver
        self._nearest = nearest
        self._logger = logger

    def knows(self, datacenter: str) -> bool:
        return datacenter in self._router.datacenters()

    async def _call(self, datacenter: str, method: str, secret: str, **fields: Any) -> Any:
        argument = {"Token": forwarded_secret(self._resolver, secret), "AllowStale": True, **fields}
        found = await self._router.call(datacenter, method, argument, SEARCH_SECONDS)
        if not isinstance(found, dict):
            raise DecodeError(f"unreadable answer to {method} from datacenter {datacenter}")
        return found

    async def node(self, datacenter: str, name: str, secret: str) -> LookupResult:
        found = (await self._call(datacenter, "Catalog.NodeServices", secret, Node=name)).get("NodeServices")
        if not found or not found.get("Node"):
            return LookupResult([], datacenter)
        health = _health({"Node": found["Node"], "Service": {}, "Checks": []})
        return LookupResult([health._replace(service=Service(health.node.node, "", ""))], datacenter)

    async def service(self, datacenter: str, name: str, tag: str, kind: str, secret: str) -> LookupResult:
        tags = {"TagFilter": True, "ServiceTags": [tag]} if tag else {}
        result = await self._call(
            datacenter,
            "Health.ServiceNodes",
            secret,
            ServiceName=name,
            Connect=kind == CONNECT,
            Ingress=kind == INGRESS,
            **tags,
        )
        return LookupResult(await _instances(result), datacenter)

    async def execute(self, datacenter: str, name: str, secret: str) -> LookupResult:
        try:
            result = await self._call(datacenter, "PreparedQuery.Execute", secret, QueryIDOrName=name)
        except NotFoundError:
            return LookupResult([], datacenter)
        return await _executed(result, datacenter)

    async def _call_all(self, method: str, secret: str, **fields: Any) -> list[Any]:
        """Calls a method in all remote datacenters concurrently. Raises PyconsulError if any of the calls fails."""
        argument = {"Token": forwarded_secret(self._resolver, secret), **fields}
        others = self._router.datacenters()
        return await asyncio.gather(*(self._router.call(name, method, argument, FAN_OUT_SECONDS) for name in others))

    async def keyring(self, operation: str, key: str, relay_factor: int, secret: str) -> list[KeyringResponse]:
        results = await self._call_all(
            "Internal.KeyringOperation", secret, Operation=operation, Key=key, RelayFactor=relay_factor, Forwarded=True
        )
        return [
            KeyringResponse(
                bool(each["WAN"]), each["Datacenter"] or "", each["Keys"] or {}, each["PrimaryKeys"] or {},
                each["NumNodes"] or 0, each["Messages"] or {}, each["Error"] or "",
            )
            for result in results
            for each in responses.readable(result)["Responses"] or ()
        ]  # fmt: skip

    async def usage(self, secret: str) -> dict[str, Any]:
        results = await self._call_all("Operator.Usage", secret)
        return {
            name: found for result in results for name, found in (responses.readable(result)["Usage"] or {}).items()
        }

    async def fail_over(self, query: PreparedQuery, secret: str, limit: int = 0) -> LookupResult | None:
        found, tried = None, 0
        for datacenter in self._candidates(query):
            tried += 1
            definition = msgspec.to_builtins(query)
            try:
                result = await self._call(
                    datacenter, "PreparedQuery.ExecuteRemote", secret, Query=definition, Limit=limit,
                    Connect=query.service.connect,
                )  # fmt: skip
            except PyconsulError as error:
                why = pairs(datacenter=datacenter, error=error)
                self._logger.warning("Failed querying for service in datacenter", extra=why)
                continue
            found = await _executed(result, datacenter)
            if found.instances:
                break
        if not tried:
            return None
        return (found or LookupResult([], "", query.service.service, query.dns.ttl))._replace(tried=tried)

    def _candidates(self, query: PreparedQuery) -> Iterator[str]:
        """Yields the datacenters that a prepared query fails over to: first the nearest, then those that it names.

        Duplicates and unknown datacenters are skipped.
        """
        failover, others = query.service.failover, self._nearest()[1:]
        given = [*(failover.datacenters or ()), *(target.datacenter for target in failover.targets or ())]
        yield from dict.fromkeys([*others[: failover.nearest_n], *(name for name in given if name in others)])


async def _instances(result: Any) -> list[Health]:
    return [_health(item) async for item in in_steps(result.get("Nodes") or ())]


def _health(value: Any) -> Health:
    """Decodes a service instance from a remote server's reply. Raises DecodeError for any malformed value."""
    try:
        return responses.health(value)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise DecodeError(f"unreadable instance: {error!r}") from error


async def _executed(result: Any, datacenter: str) -> LookupResult:
    ttl = (result.get("DNS") or {}).get("TTL") or ""
    instances = await _instances(result)
    return LookupResult(instances, result.get("Datacenter") or datacenter, result.get("Service") or "", ttl)
