"""Every kind of request that a client agent passes on to the servers, or asks them for itself."""

import json
import threading
from typing import Any

import dns.message
import dns.query
from cryptography.x509 import load_pem_x509_certificate

from tests.kit.processes import AgentProcess, Response, wait_for

BIG = b"x" * 400_000
"""Sent in several pieces."""


def writes_since(name: str) -> dict[int, list[tuple[str, str, Any]]]:
    """Writes that need a data format, by its number."""
    operations = [{"KV": {"Verb": verb, "Key": name, "Value": "eA=="}} for verb in ("get-or-empty", "set")]
    return {
        2: [
            ("PUT", "/v1/config", {"Kind": "service-defaults", "Name": name, "Protocol": "http"}),
            ("POST", "/v1/query", {"Name": name, "Service": {"Service": "consul"}}),
            ("PUT", f"/v1/connect/intentions/exact?source={name}&destination=b", {"Action": "deny"}),
            ("PUT", "/v1/catalog/register", {"Node": name, "Address": "10.0.0.1", "Locality": {"Region": "a"}}),
            ("PUT", "/v1/txn", operations),
        ],
    }


class Everything:
    """``agent`` is asked; the names that it makes begin with ``prefix``."""

    def __init__(self, agent: AgentProcess, prefix: str) -> None:
        self.agent = agent
        self.prefix = prefix

    def ask(self, method: str, path: str, body: Any = b"", status: int = 200) -> Response:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        answer = self.agent.request(method, path, data, timeout_s=30.0)
        assert answer.status == status, f"{method} {path} at {self.agent.name}: {answer.status} {answer.body!r}"
        return answer

    def says_true(self, method: str, path: str, body: Any = b"") -> None:
        answer = self.ask(method, path, body)
        assert answer.body.strip() == b"true", f"{method} {path} at {self.agent.name}: {answer.body!r}"

    def keys(self) -> None:
        key = f"/v1/kv/{self.prefix}/a"
        self.says_true("PUT", f"{key}?flags=5", b"1")
        for mode in ("", "consistent", "stale"):
            [entry] = self.ask("GET", f"{key}?{mode}").json()
            assert (entry["Flags"], entry["Value"]) == (5, "MQ==")
        self.says_true("PUT", f"{key}?cas={entry['ModifyIndex']}", b"2")
        assert self.ask("GET", f"{key}?raw").body == b"2"
        self.says_true("PUT", f"/v1/kv/{self.prefix}/big", BIG)
        assert self.ask("GET", f"/v1/kv/{self.prefix}/big?raw").body == BIG
        assert len(self.ask("GET", f"/v1/kv/{self.prefix}/?keys").json()) == 2
        self.ask("GET", f"/v1/kv/{self.prefix}/none", status=404)
        self.says_true("DELETE", f"/v1/kv/{self.prefix}/?recurse")

    def blocking_reads(self) -> None:
        key = f"/v1/kv/{self.prefix}/watched"
        self.says_true("PUT", key, b"1")
        index = self.ask("GET", key).headers["x-consul-index"]
        seen: list[bytes] = []
        watch = threading.Thread(target=lambda: seen.append(self.ask("GET", f"{key}?raw&index={index}&wait=25s").body))
        watch.start()
        self.says_true("PUT", key, b"2")
        watch.join()
        assert seen == [b"2"]

    def transactions(self) -> None:
        key = f"{self.prefix}/t"
        [result] = self.ask("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": "eA=="}}]).json()["Results"]
        assert result["KV"]["Key"] == key
        refused = [{"KV": {"Verb": "check-index", "Key": key, "Index": 1}}]
        [error] = self.ask("PUT", "/v1/txn", refused, status=409).json()["Errors"]
        assert "current modify index" in error["What"]

    def sessions(self) -> None:
        id_ = self.ask("PUT", "/v1/session/create", {"Name": self.prefix, "TTL": "20s"}).json()["ID"]
        [session] = self.ask("GET", f"/v1/session/info/{id_}").json()
        assert session["Node"] == self.agent.name
        self.says_true("PUT", f"/v1/kv/{self.prefix}/lock?acquire={id_}", b"x")
        self.ask("PUT", f"/v1/session/renew/{id_}")
        assert id_ in {each["ID"] for each in self.ask("GET", "/v1/session/list").json()}
        self.says_true("PUT", f"/v1/session/destroy/{id_}")
        [entry] = self.ask("GET", f"/v1/kv/{self.prefix}/lock").json()
        assert "Session" not in entry
        answer = self.ask("PUT", "/v1/session/create", {"TTL": "1s"}, status=500)
        assert b"Invalid Session TTL" in answer.body

    def catalog(self) -> None:
        node, name = f"{self.prefix}-node", f"{self.prefix}-service"
        service = {"Service": name, "Port": 80, "Tags": ["a"], "Meta": {"b": "c"}}
        self.says_true("PUT", "/v1/catalog/register", {"Node": node, "Address": "10.0.0.1", "Service": service})
        [found] = self.ask("GET", f"/v1/health/service/{name}").json()
        assert (found["Node"]["Node"], found["Service"]["Meta"]) == (node, {"b": "c"})
        self.says_true("PUT", "/v1/catalog/deregister", {"Node": node})
        assert self.ask("GET", f"/v1/catalog/service/{name}").json() == []

    def own_services(self) -> None:
        """Which the agent itself copies to the catalog."""
        name = f"{self.prefix}-own"
        self.ask("PUT", "/v1/agent/service/register", {"Name": name, "Port": 80, "Check": {"TTL": "600s"}})
        self.ask("PUT", f"/v1/agent/check/pass/service:{name}")
        wait_for("the service is healthy", lambda: self.ask("GET", f"/v1/health/service/{name}?passing").json())
        self.ask("PUT", f"/v1/agent/service/deregister/{name}")
        wait_for("it is gone", lambda: self.ask("GET", f"/v1/catalog/service/{name}").json() == [])

    def operator(self) -> None:
        assert self.ask("GET", "/v1/status/leader").json().endswith(":8300")
        assert self.ask("GET", "/v1/operator/raft/configuration").json()["Servers"][0]["Voter"] is True
        health = "/v1/operator/autopilot/health"  # 429 until a new leader has looked at all servers
        wait_for("all servers are healthy", lambda: self.agent.request("GET", health).json()["Healthy"])
        self.ask("GET", "/v1/coordinate/nodes")
        event = self.ask("PUT", f"/v1/event/fire/{self.prefix}", b"x").json()["ID"]
        wait_for("the event arrives", lambda: event in {e["ID"] for e in self.ask("GET", "/v1/event/list").json()})

    def since_format_2(self) -> None:
        """Names by DNS, certificates for services, configuration entries, queries, intentions."""
        question = dns.message.make_query("consul.service.consul.", "A")
        wait_for("a name is found", lambda: dns.query.udp(question, self.agent.address, 20, port=8600).answer)
        leaf = self.ask("GET", f"/v1/agent/connect/ca/leaf/{self.prefix}").json()
        assert leaf["Service"] == self.prefix
        [root] = self.ask("GET", "/v1/connect/ca/roots").json()["Roots"]
        signed, signer = (load_pem_x509_certificate(pem.encode()) for pem in (leaf["CertPEM"], root["RootCert"]))
        signed.verify_directly_issued_by(signer)
        entry = {"Kind": "service-defaults", "Name": self.prefix, "Protocol": "http"}
        self.says_true("PUT", "/v1/config", entry)
        assert self.ask("GET", f"/v1/config/service-defaults/{self.prefix}").json()["Protocol"] == "http"
        query = self.ask("POST", "/v1/query", {"Name": self.prefix, "Service": {"Service": "consul"}}).json()["ID"]
        assert len(self.ask("GET", f"/v1/query/{self.prefix}/execute").json()["Nodes"]) > 0
        self.ask("DELETE", f"/v1/query/{query}")
        pair = f"/v1/connect/intentions/exact?source={self.prefix}&destination=b"
        self.says_true("PUT", pair, {"Action": "deny"})
        assert self.ask("GET", pair).json()["Action"] == "deny"

    def new_writes(self, oldest: str, known: int) -> None:
        """``known``: the format of the server ``oldest``, for whose sake newer writes are refused."""
        for format_, writes in writes_since(self.prefix).items():
            for method, path, body in writes:
                answer = self.ask(method, path, body, status=200 if format_ <= known else 503)
                refusal = f"server {oldest} has to be upgraded first: it runs pyconsul "
                assert format_ <= known or answer.body.decode().startswith(refusal), answer

    def run(self, format_: int) -> None:
        """Raises AssertionError with the first request whose answer is wrong. ``format_``: the older agent's."""
        for kind in (self.keys, self.blocking_reads, self.transactions, self.sessions, self.catalog):
            kind()
        for kind in (self.own_services, self.operator):
            kind()
        if format_ >= 2:
            self.since_format_2()
