"""Writes the keys of ``kv import`` in transactions, which store the same keys and values as one PUT for each key.

A PUT waits for a round trip and for the servers' disks. The keys of a transaction share that wait. But a transaction is
refused as a whole, and it accepts some keys that a PUT refuses. In both cases the keys go by single PUTs, so that the
import stops exactly at the key that fails, and with that key's error.
"""

from __future__ import annotations

import json
from binascii import b2a_base64
from typing import NamedTuple

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul_cli.command import INTERRUPTED, CommandError, failing
from pyconsul_cli.inputs import path_to_write

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyconsul.client.http.client import Client

BATCH_KEYS_MAX = 128
"""The most operations that an agent accepts in one transaction."""
BATCH_BYTES_MAX = 128 * 1024
"""The maximum size of a transaction's keys and values. A larger entry is written by a PUT.

The limit is well below the default ``txn_max_req_len``, to leave room for the encoding as JSON.
"""
NOT_IMPLEMENTED = 501


class ImportedKey(NamedTuple):
    """One entry of a KV export. ``scope`` holds the query parameters for its Enterprise namespace and partition."""

    key: str
    value: bytes
    flags: int
    scope: tuple[tuple[str, str], ...]


def write_keys(client: Client, entries: list[ImportedKey]) -> Iterator[list[ImportedKey]]:
    """Writes the entries in their order, and yields those that each request has written. Raises CommandError."""
    for batch in _batches(entries):
        if len(batch) > 1 and _try_transaction(client, batch):
            yield batch
            continue
        for entry in batch:
            flags = [("flags", str(entry.flags))] if entry.flags else []
            with failing(f"Error! Failed writing data for key {entry.key}"):
                client.put(path_to_write(entry.key), [*flags, *entry.scope], entry.value)
            yield [entry]


def _batches(entries: list[ImportedKey]) -> Iterator[list[ImportedKey]]:
    """Splits the entries into batches, which may be empty. An entry that needs a PUT is alone in its batch.

    The first entry is always written by a PUT, to find out whether the agent refuses all PUTs, as it does with
    ``-namespace`` or if ``/v1/kv`` is blocked. A repeated key is also written by a PUT, so that each of its values gets
    its own index.
    """
    batch: list[ImportedKey] = []
    batch_bytes = 0
    seen: set[str] = set()
    for entry in entries:
        size = len(entry.key) + len(entry.value)
        needs_put = not seen or entry.key in seen or _may_be_refused_by_put(entry)
        seen.add(entry.key)
        if needs_put or len(batch) == BATCH_KEYS_MAX or batch_bytes + size > BATCH_BYTES_MAX:
            yield batch
            batch, batch_bytes = [], 0
        if needs_put:
            yield [entry]
        else:
            batch.append(entry)
            batch_bytes += size
    yield batch


def _may_be_refused_by_put(entry: ImportedKey) -> bool:
    """Whether a PUT may refuse the entry for its name or its scope, which a transaction does not check."""
    try:
        path_to_write(entry.key)
    except ClientError:
        return True
    return bool(entry.scope) or not entry.key or not entry.key.isprintable()


def _try_transaction(client: Client, batch: list[ImportedKey]) -> bool:
    """Writes the batch in one transaction. Returns False if it was certainly not written.

    Raises CommandError if the outcome is unknown.
    """
    operations = [
        {"KV": {"Verb": "set", "Key": key, "Flags": flags, "Value": b2a_base64(value, newline=False).decode() or None}}
        for key, value, flags, _ in batch
    ]
    try:
        response = client.put("/v1/txn", body=json.dumps(operations, separators=(",", ":")).encode())
    except ClientError as error:
        if not _may_have_written(error):
            return False
        raise CommandError(f"Error! Failed writing data for key {batch[0].key}: {error}\n{_in_doubt(batch)}") from error
    except KeyboardInterrupt as interrupt:
        raise CommandError(f"Interrupted. {_in_doubt(batch)}", INTERRUPTED) from interrupt
    return b'"Results"' in response.body  # a proxy that forwards only /v1/kv may answer other paths with its own page


def _in_doubt(batch: list[ImportedKey]) -> str:
    """Returns the message for a transaction whose outcome is unknown."""
    return (
        f"It is unknown whether the {len(batch)} keys from {batch[0].key} to {batch[-1].key} were written: either all "
        "or none were. The keys after them were not written. To complete the import, run it again."
    )


def _may_have_written(error: ClientError) -> bool:
    """Whether a request that failed with this error may still have been applied."""
    if isinstance(error, StatusError):
        # Status 503 alone proves nothing: a proxy also sends it when it loses the agent during a request.
        is_refusal = error_texts.NOTHING_DONE.matches(error) or error_texts.NO_ROOM.matches(error)
        return error.code >= 500 and error.code != NOT_IMPLEMENTED and not is_refusal
    return isinstance(error, RequestError) and error.sent
