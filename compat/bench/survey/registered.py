"""A catalog of instances with a check each, and the changes to it that rows make."""

import itertools
from collections.abc import Callable, Iterator
from ipaddress import IPv4Address
from typing import Any

from compat.bench.peers import Pyconsul
from compat.bench.survey.subject import Subject

READS_CATALOG = " ".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("service", "node", "query"))


def catalog_operations(nodes: int, instances: int, service_of: Callable[[int], str]) -> Iterator[dict[str, Any]]:
    """Yields the operations of transactions that spread the instances evenly over the nodes."""
    for number in range(nodes):
        address, meta = str(IPv4Address("10.0.0.0") + number), {"zone": f"z{number % 3}"}
        yield {"Node": {"Verb": "set", "Node": {"Node": f"n{number}", "Address": address, "Meta": meta}}}
    for number in range(instances):
        node = f"n{number % nodes}"
        service = {
            "ID": f"i{number}",
            "Service": service_of(number),
            "Port": 10_000 + number % 50_000,
            "Tags": ["http", f"v{number % 2}"],
            "Meta": {"version": f"1.{number % 4}"},
        }
        yield {"Service": {"Verb": "set", "Node": node, "Service": service}}
        yield {"Check": {"Verb": "set", "Check": {**_check(number, "passing"), "Node": node, "Output": "200 OK"}}}


def _check(number: int, status: str) -> dict[str, str]:
    return {"CheckID": f"c{number}", "Name": "alive", "ServiceID": f"i{number}", "Status": status}


class Registered(Subject):
    """A subject with ACLs, whose ``fill`` applies ``catalog_operations``."""

    has_acls = True

    def __init__(self, peer: Pyconsul, scale: float) -> None:
        super().__init__(peer, scale)
        self._statuses = itertools.cycle(("critical", "passing"))

    def change_check(self) -> None:
        self._register_on_first_node(Check=_check(0, next(self._statuses)))

    def deploy(self, service: str) -> None:
        """Registers the instance ``new`` with a new tag."""
        tags = ["http", f"build{self.next_number()}"]
        self._register_on_first_node(Service={"ID": "new", "Service": service, "Port": 1, "Tags": tags})

    def _register_on_first_node(self, **parts: object) -> None:
        self.put("/v1/catalog/register", {"Node": "n0", "SkipNodeUpdate": True, **parts})
