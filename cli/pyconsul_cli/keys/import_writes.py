"""Writes the keys of ``kv import`` in transactions, which store the same keys and values as one PUT for each key.

A PUT waits for a round trip and for the servers' disks. The keys of a transaction share that wait. But a transaction is
refused as a whole, and it accepts some keys that a PUT refuses. In both cases the keys go by single PUTs, so that the
import stops exactly at the key that fails, and with that key's error.
"""

from typing import NamedTuple
lazy from collections.abc import Iterator

from pyconsul.client.http.errors import ClientError
from pyconsul_cli.command import INTERRUPTED, CommandError, failing
from pyconsul_cli.inputs import path_to_write
from pyconsul_cli.keys.batches import (
    OPERATIONS_MAX,
    TOO_LARGE,
    Batches,
    may_have_written,
    transact,
    write_operation,
)
lazy from pyconsul.client.http.client import Answer, Client


class ImportedKey(NamedTuple):
    """One entry of a KV export. ``scope`` holds the query parameters for its Enterprise namespace and partition."""

    key: str
    value: bytes
    flags: int
    scope: tuple[tuple[str, str], ...]


def write_keys(client: Client, entries: list[ImportedKey]) -> Iterator[list[ImportedKey]]:
    """Writes the entries in their order, and yields those that each request has written. Raises CommandError."""
    batches = _batches(entries)
    for items in batches:
        batch = [entry for entry, _ in items]
        if len(batch) > 1 and (response := _try_transaction(client, batch)):
            if response.status == TOO_LARGE:
                batches.shrink(items, response)
            else:
                yield batch
            continue
        for entry in batch:
            flags = [("flags", str(entry.flags))] if entry.flags else []
            with failing(f"Error! Failed writing data for key {entry.key}"):
                client.put(path_to_write(entry.key), [*flags, *entry.scope], entry.value)
            yield [entry]


def needs_several_transactions(entries: list[ImportedKey]) -> bool:
    """Whether the import takes more than the PUT of its first entry and one further request."""
    return len(list(_batches(entries[: 2 * OPERATIONS_MAX + 1]))) > 2  # Two batches cannot hold as many.


def _batches(entries: list[ImportedKey]) -> Batches[tuple[ImportedKey, int]]:
    return Batches(_with_operations(entries), lambda item: (item[1], len(item[0].key) + len(item[0].value)))


def _with_operations(entries: list[ImportedKey]) -> Iterator[tuple[ImportedKey, int]]:
    """Yields each entry with the operations that it counts for. One that needs a PUT fills a batch by itself.

    The first entry is always written by a PUT, to find out whether the agent refuses all PUTs, as it does with
    ``-namespace`` or if ``/v1/kv`` is blocked. A repeated key is also written by a PUT, so that each of its values gets
    its own index.
    """
    seen: set[str] = set()
    for entry in entries:
        needs_put = not seen or entry.key in seen or may_be_refused_by_put(entry)
        seen.add(entry.key)
        yield entry, OPERATIONS_MAX if needs_put else 1


def may_be_refused_by_put(entry: ImportedKey) -> bool:
    """Whether a PUT may refuse the entry for its name or its scope, which a transaction does not check."""
    try:
        path_to_write(entry.key)
    except ClientError:
        return True
    return bool(entry.scope) or not entry.key or not entry.key.isprintable()


def _try_transaction(client: Client, batch: list[ImportedKey]) -> Answer | None:
    """Sends the batch as one transaction. Returns None if it has failed, and was certainly not written.

    Raises CommandError if the outcome is unknown.
    """
    try:
        response = transact(client, (write_operation("set", key, value, flags) for key, value, flags, _ in batch))
        return response if response.status == TOO_LARGE else response.expect_ok()
    except ClientError as error:
        if not may_have_written(error):
            return None
        raise CommandError(f"Error! Failed writing data for key {batch[0].key}: {error}\n{_in_doubt(batch)}") from error
    except KeyboardInterrupt as interrupt:
        raise CommandError(f"Interrupted. {_in_doubt(batch)}", INTERRUPTED) from interrupt


def _in_doubt(batch: list[ImportedKey]) -> str:
    """Returns the message for a transaction whose outcome is unknown."""
    return (
        f"It is unknown whether the {len(batch)} keys from {batch[0].key} to {batch[-1].key} were written: either all "
        "or none were. The keys after them were not written. To complete the import, run it again."
    )
