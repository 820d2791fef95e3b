"""Converts the Connect CA's state to and from the records in Consul's snapshot archives.

An archive has three types of CA records: the roots, the private key of the active root, and the configuration.
"""

import hashlib
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from pyconsul.codec.fields import SparseMap, as_json
from pyconsul.model.ca import PROVIDER, ROOT, CaState
from pyconsul.state.archive import kinds


def ca_to_records(row: CaState) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yields the archive records for the Connect CA, each as its record type and value."""
    active, indexes = row.roots[0], {"CreateIndex": row.create_index, "ModifyIndex": row.modify_index}
    yield from ((kinds.CA_ROOT, root) for root in row.published_roots(ROOT.to_msgpack))
    id_ = _key_id(row.config, is_primary=not active.signer)
    key = {"ID": id_, "PrivateKey": active.private_key, "RootCert": active.certificate}
    if active.signer:
        key["IntermediateCert"] = active.signer
    yield kinds.CA_PROVIDER_STATE, key | indexes
    config = {"ClusterID": row.cluster_id, "Provider": PROVIDER, "Config": row.config}
    yield kinds.CA_CONFIG, config | indexes


def ca_from_records(records: Iterable[tuple[int, Any]]) -> CaState | None:
    """Builds the Connect CA's state from an archive's records.

    Returns None if the records are incomplete, or if the CA has an external provider, whose private key Consul does not
    store.
    """
    roots, found = [], {kind: list[SparseMap]() for kind in kinds.CA_TYPES}
    for kind, record in records:
        found[kind].append(SparseMap(as_json(record)))
        if kind == kinds.CA_ROOT:
            roots.append((bool(found[kind][-1]["Active"]), ROOT.from_msgpack(record)))
    active = next((root for is_active, root in roots if is_active), None)
    if active is None or not found[kinds.CA_CONFIG]:
        return None
    config = found[kinds.CA_CONFIG][0]
    key = next((key for key in found[kinds.CA_PROVIDER_STATE] if key["RootCert"] == active.certificate), None)
    if config["Provider"] != PROVIDER or key is None:
        return None
    signer = key["IntermediateCert"] or ""
    intermediates = [each for each in active.intermediates if each != signer]
    signing = msgspec.structs.replace(active, private_key=key["PrivateKey"], signer=signer, intermediates=intermediates)
    return CaState(
        config["ClusterID"],
        config["Config"] or {},
        [signing, *(root for _, root in roots if root is not active)],
        config["CreateIndex"] or 0,
        config["ModifyIndex"] or 0,
    )


def _key_id(config: dict[str, Any], is_primary: bool) -> str:
    """Computes the ID by which Consul looks up the CA's private key for a configuration.

    If Consul finds no record with this ID, it generates a new key. Newer versions also hash the key's type and length,
    but they look for this ID too, and rename the record.
    """
    parts = config.get("PrivateKey") or "", config.get("RootCert") or "", str(is_primary).lower()
    return hashlib.sha256(",".join(parts).encode()).digest().hex(":")
