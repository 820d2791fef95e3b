"""Service discovery: finds instances by name, and registers services with their checks at the agent."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, NamedTuple

from pyconsul.client.arguments import Strings, list_of_tags
from pyconsul.client.recipes.registration import AsyncRegistration
from pyconsul.client.requests import Requests, objects
from pyconsul.codec.duration import format_seconds


class Instance(NamedTuple):
    """One instance of a service. ``status``: the worst of its checks."""

    id: str
    service: str
    address: str
    port: int
    node: str
    tags: tuple[str, ...]
    meta: Mapping[str, str]
    status: str


class AsyncServices:
    def __init__(self, requests: Requests) -> None:
        self._requests = requests

    async def register(
        self, name: str, *, port: int = 0, address: str = "", id: str = "", tags: Strings = (),  # noqa: A002
        meta: Mapping[str, str] | None = None, check: Mapping[str, Any] | None = None,
    ) -> None:  # fmt: skip
        """Registers a service at the agent, or replaces the one with this id.

        ``check``: as in the HTTP API, for example ``{"HTTP": "http://127.0.0.1:80/health", "Interval": "10s"}`` or
        ``{"TTL": "30s"}``, which ``report`` keeps passing.
        """
        body = _definition(name, port, address, id, tags, meta, check)
        await self._requests.put_json("/v1/agent/service/register", body)

    def registered(
        self, name: str, *, port: int = 0, address: str = "", id: str = "", tags: Strings = (),  # noqa: A002
        meta: Mapping[str, str] | None = None, ttl_s: float = 15.0, deregister_after_s: float = 600.0,
    ) -> AsyncRegistration:  # fmt: skip
        """Keeps a service registered during a ``with`` block, with a TTL check that gets three heartbeats per
        ``ttl_s``. If the process dies, the instance turns critical, and is removed ``deregister_after_s`` later.
        """
        if ttl_s <= 0:
            raise ValueError(f"ttl_s must be positive, not {ttl_s:g}")
        check = {"TTL": format_seconds(ttl_s), "DeregisterCriticalServiceAfter": format_seconds(deregister_after_s)}
        return AsyncRegistration(self._requests, _definition(name, port, address, id or name, tags, meta, check), ttl_s)

    async def deregister(self, id: str) -> None:  # noqa: A002
        await self._requests.send("PUT", f"/v1/agent/service/deregister/{id}")

    async def report(self, id: str, status: str = "passing", output: str = "") -> None:  # noqa: A002
        """Renews the TTL check of a service. ``status``: passing, warning or critical."""
        body = {"Status": status, "Output": output}
        await self._requests.put_json(f"/v1/agent/check/update/service:{id}", body)

    async def names(self) -> dict[str, list[str]]:
        """All services of the datacenter, with the tags of their instances."""
        return (await self._requests.send("GET", "/v1/catalog/services")).json_object()

    async def find(self, name: str, *, tag: str = "", passing: bool = True) -> list[Instance]:
        """The instances of a service; by default only those whose checks all pass."""
        return _instances(objects(await self._requests.read(*_health_request(name, tag, passing))))

    async def watch(self, name: str, *, tag: str = "", passing: bool = True) -> AsyncIterator[list[Instance]]:
        """Yields the instances now, and again whenever they change, forever."""
        known: list[Instance] | None = None
        async for response in self._requests.watch(*_health_request(name, tag, passing)):
            found = _instances(objects(response))
            if found != known:
                known = found
                yield found


def _definition(
    name: str, port: int, address: str, service_id: str, tags: Strings, meta: Mapping[str, str] | None,
    check: Mapping[str, Any] | None,
) -> dict[str, Any]:  # fmt: skip
    body = {"Name": name, "Port": port, "Address": address, "Tags": list_of_tags(tags), "Meta": dict(meta or {})}
    if service_id:
        body["ID"] = service_id
    if check:
        body["Check"] = {"CheckID": f"service:{service_id or name}", **check}
    return body


def _health_request(name: str, tag: str, passing: bool) -> tuple[str, list[tuple[str, str]]]:
    query = [("passing", "")] if passing else []
    if tag:
        query.append(("tag", tag))
    return f"/v1/health/service/{name}", query


def _instances(rows: Sequence[dict[str, Any]]) -> list[Instance]:
    return [instance_of(row["Service"], row["Node"], row["Checks"]) for row in rows]


def instance_of(service: dict[str, Any], node: dict[str, Any], checks: Sequence[dict[str, Any]]) -> Instance:
    worst = max((check["Status"] for check in checks), key=("passing", "warning", "critical").index, default="passing")
    return Instance(
        service["ID"], service["Service"], service["Address"] or node["Address"], service.get("Port", 0), node["Node"],
        tuple(service["Tags"] or ()), service["Meta"] or {}, worst,
    )  # fmt: skip
