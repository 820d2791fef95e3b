"""The CA of the service mesh as it is stored, and the table of fields of its roots."""

from collections.abc import Callable
from typing import Any

import msgspec

from pyconsul.codec.duration import SECOND
from pyconsul.codec.field_table import (
    table_of,
)
from pyconsul.codec.fields import (
    FLAG,
    INTEGER,
    TEXT,
    TEXTS,
    UNSIGNED,
    Field,
)
from pyconsul.codec.times import format_time, pack_time
from pyconsul.model.common import (
    INDEXES,
    TIME,
    ZERO_TIME,
    time_from_msgpack,
)

PROVIDER = "consul"
"""The built-in CA is the only one that is served."""
ROOT_NAME = "Consul CA Primary Cert"


class Root(msgspec.Struct, array_like=True, frozen=True):
    """A root certificate, with its private key as long as it signs.

    ``id``: the SHA-1 fingerprint; ``key_id``: of its key, both as pairs of digits with colons. Certificates and keys
    are in PEM. ``intermediates``: this root, signed by the one before it. Times are in seconds since 1970;
    ``retired``: when another root took over, 0 for the active one. ``signer``: in a secondary datacenter, the
    certificate that signs in place of the root; ``private_key`` and ``key_id`` are its.
    """

    id: str
    serial: int
    key_id: str
    not_before: int
    not_after: int
    certificate: str
    private_key: str
    key_type: str
    key_bits: int
    intermediates: list[str] = []
    retired: int = 0
    create_index: int = 0
    modify_index: int = 0
    signer: str = ""

    @property
    def is_active(self) -> bool:
        return not self.retired


_SECONDS = TIME._replace(
    serialize=lambda seconds: format_time(seconds * SECOND),
    to_msgpack=lambda seconds: pack_time(seconds * SECOND),
    from_msgpack=lambda value: time_from_msgpack(value) // SECOND,
)

ROOT = table_of(
    Root,
    Field("ID", "id", TEXT),
    Field("Name", "", TEXT, empty=ROOT_NAME),
    Field("SerialNumber", "serial", UNSIGNED),
    Field("SigningKeyID", "key_id", TEXT),
    Field("ExternalTrustDomain", "", TEXT, empty=""),
    Field("NotBefore", "not_before", _SECONDS, empty=ZERO_TIME),
    Field("NotAfter", "not_after", _SECONDS, empty=ZERO_TIME),
    Field("RootCert", "certificate", TEXT),
    Field("IntermediateCerts", "intermediates", TEXTS, null=True),
    Field("Active", "is_active", FLAG),
    Field("PrivateKeyType", "key_type", TEXT),
    Field("PrivateKeyBits", "key_bits", INTEGER),
    *INDEXES,
    msgpack_only=[Field("RotatedOutAt", "retired", _SECONDS)],
    not_carried=["private_key", "signer"],
)
"""Archives have the key and the signer in the record of the provider's state."""


class CaState(msgspec.Struct, array_like=True, frozen=True):
    """``config``: as operators gave it. ``roots``: the active one first."""

    cluster_id: str
    config: dict[str, Any]
    roots: list[Root]
    create_index: int = 0
    modify_index: int = 0

    @property
    def trust_domain(self) -> str:
        return f"{self.cluster_id}.consul"

    def published_roots(self, convert: Callable[[Root], dict[str, Any]]) -> list[dict[str, Any]]:
        """The roots as Consul has them: with the cluster's ID, and with the signer as the last intermediate."""
        return [
            convert(msgspec.structs.replace(root, intermediates=[*root.intermediates, *filter(None, [root.signer])]))
            | {"ExternalTrustDomain": self.cluster_id}
            for root in self.roots
        ]


class Certificate(msgspec.Struct, array_like=True, frozen=True):
    """A leaf certificate. ``chain``: in PEM, followed by what leads to roots of before. ``index``: larger than that
    of every certificate before it."""

    serial: str
    chain: str
    uri: str
    root_id: str
    not_before: int
    not_after: int
    index: int = 0
