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
"""The name of the built-in CA provider, which is the only one supported."""
ROOT_NAME = "Consul CA Primary Cert"


class Root(msgspec.Struct, array_like=True, frozen=True):
    """A root certificate of the CA, with its private key for as long as it is used for signing.

    Certificates and keys are in PEM, and times are in seconds since 1970.

    - ``id`` is the certificate's SHA-1 fingerprint, and ``key_id`` identifies its key. Both are colon-separated hex.
    - ``intermediates`` holds this root, cross-signed by the previous root.
    - ``retired`` is when another root took over, or 0 for the active root.
    - ``signer`` is the intermediate certificate that signs in place of the root in a secondary datacenter. There,
      ``private_key`` and ``key_id`` belong to the signer.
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
"""The fields of a CA root. Snapshot archives keep its private key and signer in the provider state record instead."""


class CaState(msgspec.Struct, array_like=True, frozen=True):
    """The stored state of the CA: its ``config`` as operators wrote it, and its ``roots``, the active one first."""

    cluster_id: str
    config: dict[str, Any]
    roots: list[Root]
    create_index: int = 0
    modify_index: int = 0

    @property
    def trust_domain(self) -> str:
        return f"{self.cluster_id}.consul"

    def published_roots(self, convert: Callable[[Root], dict[str, Any]]) -> list[dict[str, Any]]:
        """Serializes the roots as Consul does: with the cluster's ID, and with the signer as the last intermediate."""
        return [
            convert(msgspec.structs.replace(root, intermediates=[*root.intermediates, *filter(None, [root.signer])]))
            | {"ExternalTrustDomain": self.cluster_id}
            for root in self.roots
        ]


class Certificate(msgspec.Struct, array_like=True, frozen=True):
    """A leaf certificate that the CA has issued.

    ``chain`` is the certificate in PEM, followed by any intermediates: the signer of a secondary datacenter, and those
    that link it to earlier roots. ``index`` is larger than the index of every certificate issued before.
    """

    serial: str
    chain: str
    uri: str
    root_id: str
    not_before: int
    not_after: int
    index: int = 0
