"""The answers of one day, reduced to what all programs must agree on."""

import struct
from collections import Counter

import dns.rcode
import msgspec

COMPARED_FIELDS = frozenset(
    {"Node", "Service", "Tags", "Port", "Checks", "CheckID", "ServiceID", "Status", "Key", "Value"}
)
"""The other fields have indexes, addresses and generated IDs, or exist only in some versions."""
DNS_RECORDS_MAX = 3
"""An agent chooses the records at random, and their size decides how many more than these fit into a datagram."""


class Answers:
    """A digest of each answer with its question. Their order does not count, since requests are concurrent."""

    def __init__(self) -> None:
        self._digests: Counter[tuple[str, int]] = Counter()

    def __len__(self) -> int:
        return self._digests.total()

    def add_json(self, question: str, body: bytes) -> None:
        """The body of a response with status 404 is empty."""
        self._digests[question, hash(_canonical(msgspec.json.decode(body or b"null")))] += 1

    def add_dns(self, question: str, datagram: bytes) -> None:
        """Reads only the header, since parsing the records would take longer than an agent takes to answer."""
        _, flags, _, records = struct.unpack_from("!4H", datagram)
        self._digests[question, hash((dns.rcode.from_flags(flags, 0), min(records, DNS_RECORDS_MAX)))] += 1

    def differences(self, other: Answers) -> list[str]:
        """Returns the questions that the two have answered differently, or not equally often."""
        return sorted({question for question, _ in self._digests ^ other._digests})


def _canonical(value: object) -> str:
    """Returns the compared parts of a JSON value, in sorted order. A key in lower case is a name, and not a field."""
    match value:
        case dict():
            keys = sorted(key for key in value if key in COMPARED_FIELDS or key.islower())
            return "{" + ",".join(f"{key}:{_canonical(value[key])}" for key in keys) + "}"
        case list():
            return "[" + ",".join(sorted(map(_canonical, value))) + "]"
        case _:
            return repr(value)
