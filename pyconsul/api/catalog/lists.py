"""``/v1/catalog/…``: nodes and services. HTTP reference, "Catalog"."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.as_json import (
    show_instance,
    show_node,
    show_service,
)
from pyconsul.api.catalog.reads import (
    CachedRead,
    CatalogRead,
    has_meta,
    has_tags,
    kept_answer,
    node_meta_filter,
    read_records,
    watch_tables,
)
from pyconsul.api.context import Api
from pyconsul.api.endpoint import BlockingRead, Route, needs
from pyconsul.api.mesh.central_config import is_merged, merged, read_of_instances, with_entries
from pyconsul.api.schemas import TEXTS, list_of, map_of, or_null, ref
from pyconsul.api.sight import SeenStore
from pyconsul.api.steps import Steps, search
from pyconsul.api.waiting import Wake, Watched
from pyconsul.codec import json
from pyconsul.codec.fields import a_map
from pyconsul.codec.filters import Filters
from pyconsul.model.catalog import INSTANCE, NODE, SERVICE, Instance, Node, Service
from pyconsul.state.store import Store
from pyconsul.system.time_slices import PART_ROWS

NO_SERVICES: dict[str, Any] = {}
NO_NODE = b'{"Node":null,"Services":null}'


def nodes(call: Call) -> CatalogRead:
    wanted = node_meta_filter(call)

    def index(store: Store) -> int:
        return store.catalog.nodes_index

    return read_records(
        call,
        index=index,
        watch=watch_tables("nodes"),
        rows=lambda store: store.catalog.nodes(),
        find=lambda store, nodes: (node for node in nodes if has_meta(node, wanted)),
        serialize=show_node,
        version=index,
    )


def services(call: Call) -> CatalogRead:
    """The names of all services, each with the tags of its instances."""
    wanted = node_meta_filter(call)
    tables = ("services", "nodes") if wanted else ("services",)

    def index(store: Store) -> int:
        return store.catalog.node_services_index if wanted else store.catalog.services_index

    def version(store: Store) -> int:
        """A filter can select on nodes too, so their changes invalidate the cache. They wake no blocking query."""
        return store.catalog.node_services_index if call.choice else index(store)

    def chosen(instances: Iterable[Service]) -> Iterable[Service]:
        # The response contains no nodes, so ``node:read`` is not needed.
        return (service for _, service in call.chosen(_with_nodes(call.api.consensus.store, instances, wanted)))

    def encode(store: Store) -> Steps:
        if wanted or call.choice:
            tags = Tags()
            yield from search(store, lambda store: store.catalog.services(), lambda part: tags.add(chosen(part)))
            yield json.encode(tags.by_name)
            return
        found = []
        for at, name in enumerate(store.catalog.service_names()):
            if at % PART_ROWS == PART_ROWS - 1:
                yield b""
            for step in _name_with_tags(call.api, store, name):
                if step:
                    found.append(step[1:-1])
                else:
                    yield step
        yield b"{%b}" % b",".join(sorted(filter(None, found)))

    def body(store: Store) -> Steps:
        return kept_answer(call.api, store, call.question, version=version, make=encode)

    return CatalogRead(call.options.mode, index=index, watch=watch_tables(*tables), body=body)


def _name_with_tags(api: Api, store: Store, name: str) -> Steps:
    """``{"name":["tag"]}`` of one service. Cached per service, because usually only one of many has changed."""

    def encode(store: Store) -> Steps:
        tags = Tags()
        yield from search(store, lambda store: store.catalog.instances(name), tags.add)
        yield json.encode(tags.by_name)

    return kept_answer(api, store, (name,), version=lambda store: store.catalog.service_index(name), make=encode)


class Tags:
    """The tags of services, in the order in which they were found."""

    def __init__(self) -> None:
        self._by_name: dict[str, dict[str, None]] = {}

    def add(self, instances: Iterable[Service]) -> None:
        for service in instances:
            self._by_name.setdefault(service.service, {}).update(dict.fromkeys(service.tags or ()))

    @property
    def by_name(self) -> dict[str, list[str]]:
        return {name: list(tags) for name, tags in sorted(self._by_name.items())}


def service(call: Call) -> CatalogRead:
    name, tags = call.argument_text, call.query.all("tag")

    def index(store: Store) -> int:
        return store.catalog.service_index(name)

    return _instances(
        call,
        rows=lambda store: store.catalog.instances(name),
        matches=lambda service: has_tags(service, tags),
        index=index,
        watch=lambda store, wake: store.watches.service(name, wake),
        version=index,
    )


def connect(call: Call) -> CatalogRead:
    """The proxies of a service, and its instances that use Connect natively."""
    name = call.argument_text
    return _instances(
        call,
        rows=lambda store: store.catalog.connect_instances(name),
        index=lambda store: store.catalog.connect_index(name),
        watch=lambda store, wake: store.watches.connect(name, wake),
    )


def at_address(call: Call) -> CatalogRead:
    """The instances with this service address. For RPC only."""
    address = call.argument_text
    return _instances(
        call,
        rows=lambda store: store.catalog.services_at(address),
        index=lambda store: store.catalog.services_index,
        watch=watch_tables("services"),
    )


def _instances(
    call: Call,
    *,
    rows: Callable[[Store], Sequence[Service]],
    index: Callable[[Store], int],
    watch: Callable[[Store, Wake], Watched],
    version: Callable[[Store], int] | None = None,
    matches: Callable[[Service], bool] = lambda service: True,
) -> CatalogRead:
    """Service instances with their nodes, filtered by ``node-meta``."""
    wanted = node_meta_filter(call)

    def find(store: Store, services: Sequence[Service]) -> Iterator[Instance]:
        return _with_nodes(store, filter(matches, services), wanted)

    return read_of_instances(
        call, index=index, watch=watch, rows=rows, find=find, serialize=show_instance, version=version
    )


def _with_nodes(store: Store, services: Iterable[Service], wanted: dict[str, str]) -> Iterator[Instance]:
    for service in services:
        node = store.catalog.node(service.node)
        if node is not None and has_meta(node, wanted):
            yield Instance(node, service)


def node(call: Call) -> CatalogRead:
    return _node(call, lambda instances: a_map({one.id: show_service(one) for one in instances}), by_id=True)


def node_services(call: Call) -> CatalogRead:
    """Like ``node``, with a list of services instead of a map."""

    def serialize(instances: Iterable[Service]) -> list[Any]:
        if is_merged(call):
            instances = (merged(call.api.consensus.store, one) for one in instances)
        return [show_service(one) for one in instances]

    no_services: list[Any] | None = [] if call.query.get("filter") else None
    read = _node(call, serialize, no_services, missing=NO_NODE)
    if is_merged(call):
        read.index, read.watch = with_entries(read.index, read.watch)
    return read


def _node(
    call: Call,
    serialize: Callable[[Iterable[Service]], Any],
    no_services: Any = NO_SERVICES,
    missing: bytes = b"null",
    by_id: bool = False,
) -> CatalogRead:
    """``by_id``: the ACL filter goes by the service's ID instead of its name, as in Consul."""
    name = call.argument_text

    def found(store: Store) -> Node | None:
        return store.catalog.node_by_name_or_id(name)

    def index(store: Store) -> int:
        catalog = store.catalog
        return catalog.node_services_index if found(store) is not None else catalog.missing_node_index

    def body(store: Store) -> bytes:
        node = found(store)
        if node is None:
            return missing
        instances = store.catalog.services_of_node(node.node)
        has_any = bool(instances)
        if isinstance(store, SeenStore):
            has_any = bool(store.whole.catalog.services_of_node(node.node))
            instances = store.services_by_id(node.node) if by_id else instances
        services = serialize(call.chosen(instances)) if has_any else no_services
        return json.encode({"Node": show_node(node), "Services": services})

    def watch(store: Store, wake: Wake) -> Watched:
        if store.catalog.node(name) is not None:
            return store.watches.node(name, wake)
        return watch_tables("nodes", "services")(store, wake)  # the name may be an ID, or the node may appear later

    return CatalogRead(call.options.mode, index=index, watch=watch, body=body)


OF_INSTANCES = Filters(INSTANCE)
OF_SERVICES = Filters(SERVICE)

ROUTES = (
    Route(
        "/v1/catalog/nodes",
        GET=BlockingRead(
            nodes, "Lists the nodes", "node:read", "node-meta near", list_of(ref("Node")), filters=Filters(NODE)
        ),
    ),
    Route(
        "/v1/catalog/node/{node}",
        GET=BlockingRead(
            node,
            "A node with its services; null when it is not there",
            "node:read service:read",
            answers=or_null(
                {"type": "object", "properties": {"Node": ref("Node"), "Services": map_of(ref("Service"))}}
            ),
            check=needs("Missing node name"),
            filters=OF_SERVICES,
        ),
    ),
    Route(
        "/v1/catalog/node-services/{node}",
        GET=BlockingRead(
            node_services,
            "A node with its services as a list",
            "node:read service:read",
            "merge-central-config",
            answers={
                "type": "object",
                "properties": {"Node": or_null(ref("Node")), "Services": or_null(list_of(ref("Service")))},
            },
            check=needs("Missing node name"),
            filters=OF_SERVICES,
        ),
    ),
    Route(
        "/v1/catalog/connect/{service}",
        GET=BlockingRead(
            connect,
            "The instances of a service that use Connect, and its proxies",
            "service:read node:read",
            "node-meta near merge-central-config",
            list_of(ref("Instance")),
            check=needs("Missing service name"),
            filters=OF_INSTANCES,
        ),
    ),
    Route(
        "/v1/catalog/services",
        GET=CachedRead(
            services,
            "The names of all services with their tags",
            "service:read",
            "node-meta",
            map_of(TEXTS),
            filters=OF_INSTANCES,
        ),
    ),
    Route(
        "/v1/catalog/service/{service}",
        GET=CachedRead(
            service,
            "The instances of a service",
            "service:read node:read",
            "node-meta near tag merge-central-config",
            list_of(ref("Instance")),
            check=needs("Missing service name"),
            filters=OF_INSTANCES,
        ),
    ),
)
