"""The certificate authority for services as Consul's archives have it: roots, the active one's key, a configuration."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import pack_time, unpack_time
from pyconsul.model.authority import PROVIDER, ROOT_NAME, Authority, Root
from pyconsul.state.archive import kinds
from pyconsul.state.archive.acl_records import Map

_ID_FIELDS = ("PrivateKey", "RootCert", "PrivateKeyType", "PrivateKeyBits")
_ID_DEFAULTS = {"PrivateKeyType": "ec", "PrivateKeyBits": 256}


def authority_to(row: Authority) -> Iterator[tuple[int, Map]]:
    """The types and values of its records."""
    active, indexes = row.roots[0], {"CreateIndex": row.create_index, "ModifyIndex": row.modify_index}
    yield from ((kinds.AUTHORITY_ROOT, root_to(root, row.cluster_id)) for root in row.roots)
    id_ = _key_id(row.config, is_primary=not active.signer)
    key = {"ID": id_, "PrivateKey": active.private_key, "RootCert": active.certificate}
    if active.signer:
        key["IntermediateCert"] = active.signer
    yield kinds.AUTHORITY_KEY, key | indexes
    config = {"ClusterID": row.cluster_id, "Provider": PROVIDER, "Config": row.config}
    yield kinds.AUTHORITY_CONFIG, config | indexes


def authority_from(records: Iterable[tuple[int, Map]]) -> Authority | None:
    """None if it is not complete, or another provider's: then Consul has no key of it either."""
    found: dict[int, list[Map]] = {kind: [] for kind in kinds.AUTHORITY}
    for kind, record in records:
        found[kind].append(record)
    roots = sorted(found[kinds.AUTHORITY_ROOT], key=lambda record: not record["Active"])
    if not (roots and roots[0]["Active"] and found[kinds.AUTHORITY_CONFIG]):
        return None
    config = found[kinds.AUTHORITY_CONFIG][0]
    keys = [key for key in found[kinds.AUTHORITY_KEY] if key["RootCert"] == roots[0]["RootCert"]]
    if config["Provider"] != PROVIDER or not keys:
        return None
    private_key, signer = keys[0]["PrivateKey"], keys[0]["IntermediateCert"] or ""
    return Authority(
        config["ClusterID"],
        dict(config["Config"] or {}),
        [root_from(each, *((private_key, signer) if each["Active"] else ("", ""))) for each in roots],
        config["CreateIndex"] or 0,
        config["ModifyIndex"] or 0,
    )


def root_to(root: Root, cluster_id: str, time: Callable[[int], Any] = pack_time) -> Map:
    """``time``: makes Consul's of nanoseconds since 1970."""
    return {
        "ID": root.id,
        "Name": ROOT_NAME,
        "SerialNumber": root.serial,
        "SigningKeyID": root.key_id,
        "ExternalTrustDomain": cluster_id,
        "NotBefore": time(root.not_before * SECOND),
        "NotAfter": time(root.not_after * SECOND),
        "RootCert": root.certificate,
        "IntermediateCerts": [*root.intermediates, *filter(None, [root.signer])] or None,
        "Active": not root.retired,
        "RotatedOutAt": time(root.retired * SECOND),
        "PrivateKeyType": root.key_type,
        "PrivateKeyBits": root.key_bits,
        "CreateIndex": root.create_index,
        "ModifyIndex": root.modify_index,
    }


def root_from(record: Map, private_key: str, signer: str) -> Root:
    """``signer``: of this datacenter, and the key is its."""
    not_before, not_after, retired = (
        unpack_time(record[name]) // SECOND for name in ("NotBefore", "NotAfter", "RotatedOutAt")
    )
    return Root(
        id=record["ID"],
        serial=record["SerialNumber"],
        key_id=record["SigningKeyID"],
        not_before=not_before,
        not_after=not_after,
        certificate=record["RootCert"],
        private_key=private_key,
        key_type=record["PrivateKeyType"],
        key_bits=record["PrivateKeyBits"],
        intermediates=[each for each in record["IntermediateCerts"] or [] if each != signer],
        retired=retired,
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
        signer=signer,
    )


def _key_id(config: dict[str, Any], is_primary: bool) -> str:
    """By this Consul finds the key that belongs to a configuration; else it makes another."""
    given = (config.get(name) or _ID_DEFAULTS.get(name, "") for name in _ID_FIELDS)
    values = (int(value) if isinstance(value, float) else value for value in given)
    return hashlib.sha256(",".join([*map(str, values), str(is_primary).lower()]).encode()).digest().hex(":")
