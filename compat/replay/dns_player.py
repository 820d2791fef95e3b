"""Asks recorded DNS questions and compares the answers. The format is in recordings/FORMAT.md, "DNS"."""

import ipaddress
import json
import re
import secrets
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.kit.processes import AgentProcess

FOLDER = Path(__file__).parent / "recordings" / "dns"
ENTRIES: list[dict[str, Any]] = json.loads((FOLDER / "dns.json").read_text())
AGENTS: dict[str, dict[str, Any]] = json.loads((FOLDER / "dns-agents.json").read_text())
DNS_PORT = 8600
SECTIONS = ("answer", "authority", "additional")
SECONDS_MAX = 30

KNOWN = {
    "host.example.com.": ("A", "192.0.2.1"),
    "six.example.com.": ("AAAA", "2001:db8::6"),
    "alias.example.com.": ("CNAME", "host.example.com."),
    "text.example.com.": ("TXT", '"hello"'),
    "1.2.0.192.in-addr.arpa.": ("PTR", "host.example.com."),
}
"""What the server behind a recursor knows. It refuses one name, and never answers another."""
REFUSED, SILENT = "refused.example.com.", "silent.example.com."


def outside_answer(data: bytes) -> bytes:
    """Empty for none."""
    asked = dns.message.from_wire(data)
    made = dns.message.make_response(asked, recursion_available=True)
    question = asked.question[0]
    name = question.name.to_text().lower()
    if name == SILENT:
        return b""
    if name not in KNOWN:
        made.set_rcode(dns.rcode.REFUSED if name == REFUSED else dns.rcode.NXDOMAIN)
    while name in KNOWN:
        kind, value = KNOWN[name]
        if kind in ("CNAME", dns.rdatatype.to_text(question.rdtype)):
            made.answer.append(dns.rrset.from_text(name, 300, "IN", kind, value))
        name = value if kind == "CNAME" else ""
    return made.to_wire()


@contextmanager
def outside_server() -> Iterator[str]:
    """``host:port`` of a DNS server that knows KNOWN, over UDP."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.bind(("127.0.0.1", 0))
        sock.settimeout(0.1)
        over = threading.Event()

        def serve() -> None:
            while not over.is_set():
                try:
                    data, peer = sock.recvfrom(65_535)
                except TimeoutError:
                    continue
                answer = outside_answer(data)
                if answer:
                    sock.sendto(answer, peer)

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield f"127.0.0.1:{sock.getsockname()[1]}"
        finally:
            over.set()
            thread.join()


class Player:
    """One entry, with its variables. ``agent`` is asked; ``server`` is the only one, perhaps the same."""

    def __init__(self, entry: dict[str, Any], agent: AgentProcess, server: AgentProcess) -> None:
        self.entry = entry
        self.agent = agent
        self.server = server
        self.variables = {"ns": "t" + secrets.token_hex(5), "ip": server.address}
        for name in ("o1", "o2", "o3"):  # octets of addresses that nobody else registers
            self.variables[name] = str(1 + secrets.randbelow(254))

    def play(self) -> str:
        """What differs; "" when it holds."""
        for step in self.entry.get("setup", []):
            body = json.dumps(self.fill(step["json"])).encode() if "json" in step else b""
            answer = self.agent.request(step["method"], self.fill(step["path"]), body)
            if answer.status != 200:
                return f"{step['method']} {step['path']}: {answer.status} {answer.body!r}"
            for name, key in step.get("capture", {}).items():
                self.variables[name] = answer.json()[key]
        firsts = set()
        for _ in range(self.entry.get("repeat", 1)):
            message, size = self.ask()
            difference = self.difference(message, size)
            if difference:
                return difference
            firsts.add(str(message.answer[0][0]) if message.answer else "")
        return "the order is always the same" if "repeat" in self.entry and len(firsts) < 2 else ""

    def fill(self, value: Any) -> Any:
        if isinstance(value, str):
            value = re.sub(r"\bdns-\d\.node\b", f"{self.server.name}.node", value)
            return re.sub(r"\$\{([^}]+)\}", lambda match: self.variables.get(match[1], match[0]), value)
        if isinstance(value, dict):
            return {self.fill(name): self.fill(item) for name, item in value.items()}
        return [self.fill(item) for item in value] if isinstance(value, list) else value

    def ask(self) -> tuple[dns.message.Message, int]:
        """The answer and its size."""
        query = self.entry["query"]
        message = dns.message.make_query(self.fill(query["name"]), query["type"], use_edns=False)
        if query.get("rd") is False:
            message.flags &= ~dns.flags.RD
        if query.get("edns") or "subnet" in query:
            subnet = ipaddress.ip_network(query["subnet"]) if "subnet" in query else None
            options = [dns.edns.ECSOption(str(subnet.network_address), subnet.prefixlen)] if subnet else []
            message.use_edns(0, payload=query.get("edns") or 1232, options=list(options))
        ask = dns.query.tcp if query["transport"] == "tcp" else dns.query.udp
        answer = ask(message, self.agent.address, SECONDS_MAX, DNS_PORT)
        return answer, len(answer.wire or b"")

    def difference(self, message: dns.message.Message, size: int) -> str:
        wanted, query = self.fill(self.entry["answer"]), self.entry["query"]
        subnets = [
            f"{each.address}/{each.srclen} scope {each.scopelen}"
            for each in message.options
            if isinstance(each, dns.edns.ECSOption)
        ]
        seen = {
            "rcode": dns.rcode.to_text(message.rcode()),
            "flags": dns.flags.to_text(message.flags).split(),
            "edns": message.payload if message.edns >= 0 else None,
            "subnet": subnets[0] if subnets else None,
        }
        for name, value in seen.items():
            if wanted.get(name) not in ("any", value):
                return f"{name}: want {wanted.get(name)}, got {value}"
        if query["transport"] == "udp" and size > max(512, query.get("edns") or 512):
            return f"{size} bytes do not fit"
        sections = {
            name: [line for rrset in getattr(message, name) for line in rrset.to_text().split("\n")]
            for name in SECTIONS
        }
        for name in SECTIONS:
            records = sections[name]
            if not fits(wanted.get(name, []), records, sections["answer"], self.entry.get("unordered", False)):
                return f"{name}: want {wanted.get(name)}, got {records}"
        return ""


def fits(wanted: Any, records: list[str], answers: list[str], unordered: bool) -> bool:
    if wanted == "targets":
        return sorted(record.split()[0] for record in records) == sorted({record.split()[-1] for record in answers})
    if isinstance(wanted, dict):
        low, high = wanted["count"]
        known = all(any(alike(each, record) for each in wanted["of"]) for record in records)
        return known and low <= len(records) <= high and len(set(records)) == len(records)
    if unordered:
        wanted, records = sorted(wanted), sorted(records)
    return len(wanted) == len(records) and all(map(alike, wanted, records, strict=True))


def alike(wanted: str, record: str) -> bool:
    return re.fullmatch(re.escape(wanted).replace("<int>", r"\d+"), record) is not None
