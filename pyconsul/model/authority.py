"""The certificate authority for services, as it is stored."""

from typing import Any

import msgspec

PROVIDER = "consul"
"""The built-in authority is the only one that is served."""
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


class Authority(msgspec.Struct, array_like=True, frozen=True):
    """``config``: as operators gave it. ``roots``: the active one first."""

    cluster_id: str
    config: dict[str, Any]
    roots: list[Root]
    create_index: int = 0
    modify_index: int = 0

    @property
    def trust_domain(self) -> str:
        return f"{self.cluster_id}.consul"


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
