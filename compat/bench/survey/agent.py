"""The survey's rows for an agent's own services and checks, and for its other endpoints."""

import socketserver
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from compat.bench.survey.subject import Done, Row, Subject, filtered
from compat.bench.waiting import wait_until

SERVICES, PROBES = 500, 200
PROBE_INTERVAL_SECONDS = 1
PROBED_SECONDS = 2.0


class _Healthy(socketserver.BaseRequestHandler):
    """Answers an HTTP check. A TCP check sends nothing, and may reset its connection."""

    def handle(self) -> None:
        try:
            request = self.request.recv(4096)
        except ConnectionResetError:
            return
        if request:
            self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok")


class _Target(socketserver.TCPServer):
    request_queue_size = 4096


@contextmanager
def healthy_target() -> Iterator[str]:
    """Serves checks during the block, which gets the address with its port."""
    with _Target(("127.0.0.1", 0), _Healthy) as target:
        thread = threading.Thread(target=target.serve_forever)
        thread.start()
        try:
            yield f"127.0.0.1:{target.server_address[1]}"
        finally:
            target.shutdown()
            thread.join()


def definition(id_: str) -> dict[str, Any]:
    check = {"ttl": "1h", "status": "passing"}
    return {"id": id_, "name": f"app-{id_[-1]}", "port": 80, "tags": ["a", "b"], "check": check}


class OwnServices(Subject):
    """A server whose configuration has 500 services, each with a TTL check."""

    name = "agent"

    def settings(self) -> dict[str, Any]:
        return {
            "services": [definition(f"f{number}") for number in range(self.scaled(SERVICES))],
            "telemetry": {"prometheus_retention_time": "60s", "disable_hostname": True},
        }

    def fill(self) -> None:
        def is_synced() -> bool:
            return len(self.connection.read_json("/v1/health/node/bench0")) > self.scaled(SERVICES)

        wait_until(is_synced, "the sync of the services")

    def rows(self) -> list[Row]:
        return [
            Row("register and deregister", self.add_and_remove_service, 20),
            Row("register and deregister a check of the node", self.add_and_remove_check),
            Row("a TTL check passes", partial(self.put, "/v1/agent/check/pass/service:f1"), 200),
            Row("a TTL check changes", self.change_check, 40),
            self.reading("agent/services", "/v1/agent/services"),
            self.reading("agent/services ?filter", filtered("/v1/agent/services", 'Service == "app-1"')),
            self.reading("agent/checks", "/v1/agent/checks"),
            self.reading("agent/health/service/name", "/v1/agent/health/service/name/app-1"),
            self.reading("agent/self", "/v1/agent/self"),
            self.reading("agent/metrics for Prometheus", "/v1/agent/metrics?format=prometheus", times=20),
            Row("fire an event", partial(self.put, "/v1/event/fire/deploy", b"x" * 50), 130),
            self.reading("list of events", "/v1/event/list", times=30),
            Row("reload", partial(self.put, "/v1/agent/reload"), 1, warms_up=False),
            self.probing("HTTP", "http://{}/health".format),
            self.probing("TCP", str),
        ]

    def add_and_remove_service(self) -> None:
        id_ = f"r{self.next_number()}"
        self.put("/v1/agent/service/register", definition(id_))
        self.put(f"/v1/agent/service/deregister/{id_}")

    def add_and_remove_check(self) -> None:
        name, url = f"h{self.next_number()}", f"http://{self.agent.address}:{self.agent.http_port}/"
        self.put("/v1/agent/check/register", {"Name": name, "HTTP": url, "Interval": "1h"})
        self.put(f"/v1/agent/check/deregister/{name}")

    def change_check(self) -> None:
        self.put(f"/v1/agent/check/{('pass', 'warn')[self.next_number() % 2]}/service:f0")

    def probing(self, kind: str, target_of: Callable[[str], str]) -> Row:
        """200 checks run once a second, for one program at a time."""
        numbers = range(self.scaled(PROBES))

        @contextmanager
        def setting() -> Iterator[None]:
            with healthy_target() as address:
                check = {kind: target_of(address), "Interval": f"{PROBE_INTERVAL_SECONDS}s", "Status": "passing"}
                checks = [{**check, "Name": f"probe{number}", "ServiceID": f"f{number}"} for number in numbers]
                self.put_all(("/v1/agent/check/register", each) for each in checks)
                time.sleep(PROBE_INTERVAL_SECONDS)  # The first runs are spread over one interval.
                yield
                self.put_all((f"/v1/agent/check/deregister/probe{number}", None) for number in numbers)

        def action() -> Done:
            began = time.monotonic()
            time.sleep(PROBED_SECONDS)
            return Done(len(numbers) * (time.monotonic() - began) / PROBE_INTERVAL_SECONDS)

        return Row(f"one run of a check by {kind}", action, 1, 1, setting, warms_up=False, is_continuous=True)
