"""Encodes answers, truncated to what the client can receive. docs/reference/dns.md, "Limits"."""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain, islice

from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.wire import MessageWriter, Question
from pyconsul.dns.zone import Item, Reply

PLAIN_ANSWERS_MAX = 8
RECORD_BYTES_MIN = 16
"""The smallest address record is an A record whose name is a compression pointer."""
SRV_BYTES_MIN = 21
TXT_BYTES_MIN = 13
SRV_ANSWERS_MAX = 1024


def encode_reply(
    question: Question, reply: Reply, settings: DnsSettings, flags: int, limits: tuple[int, int],
    on_addresses_dropped: Callable[[], None],
) -> bytes:  # fmt: skip
    """The whole message. ``flags``: to be set in its header. ``limits``: from ``limits_of``.

    If it is too large, answers are dropped from the end. Of the other sections, only their targets' addresses stay.
    ``on_addresses_dropped`` is called if an answer stays without them.
    """
    count, size = limits
    flags |= reply.code
    scope = question.subnet.source if question.subnet is not None and reply.is_for_client else 0
    items = reply.items
    if len(items) <= count:
        writer = MessageWriter(question, not settings.disable_compression)
        writer.add(item.record for item in items)
        writer.add(reply.authority)
        others = chain.from_iterable(chain(item.addresses, item.texts) for item in items)
        # One more than can fit shows the overflow. All of them could exceed the header's 16-bit count.
        writer.add(islice(dict.fromkeys(chain(reply.additional, others)), size // TXT_BYTES_MIN + 1))
        data = writer.end(flags, scope)
        if _size_at_client(data, writer, size) <= size:
            return data
    if not items:  # the answer section is complete: drop the additional section
        writer = MessageWriter(question, not settings.disable_compression)
        writer.add(())
        writer.add(reply.authority)
        if len(data := writer.end(flags, scope)) <= size:
            return data
    truncated = flags | wire.TRUNCATED if settings.enable_truncate else flags
    items = items[:count]
    while items:
        writer = MessageWriter(question, not settings.disable_compression)
        sizes = writer.add(item.record for item in items)
        writer.add(())
        addresses = dict.fromkeys(chain.from_iterable(item.addresses for item in items))
        sizes_of_addresses = dict(zip(addresses, writer.add(addresses), strict=True))
        final_flags = truncated if len(items) < len(reply.items) else flags
        data = writer.end(final_flags, scope)
        excess = len(data) - size
        if (excess_at_client := _size_at_client(data, writer, size) - size) <= 0:
            return data
        if (fewer := list(map(_with_one_address, items))) != items:
            items = fewer
            continue
        if excess <= 0:
            if addresses:
                on_addresses_dropped()
            return _with_fewer_addresses(question, items, sizes_of_addresses, excess_at_client).end(final_flags, scope)
        costs = [
            own + sum(map(sizes_of_addresses.__getitem__, item.addresses))
            for own, item in zip(sizes, items, strict=True)
        ]
        if costs[0] > sum(sizes) + sum(sizes_of_addresses.values()) - excess and items[0].record.type == wire.SRV:
            del items[0]  # it does not even fit alone
            continue
        # Several items may share an address: then too few are dropped here, and more in the next round.
        while excess > 0 and items:
            items.pop()
            excess -= costs.pop()
    return MessageWriter(question, True).end(flags | wire.TRUNCATED, scope)


def _size_at_client(data: bytes, writer: MessageWriter, size_max: int) -> int:
    """Over TCP, the uncompressed size: c-ares encodes each answer anew, and rejects it if that overflows."""
    return len(data) if size_max < wire.MESSAGE_MAX else len(data) + writer.saved_bytes


def _with_fewer_addresses(
    question: Question, items: list[Item], sizes_of_addresses: dict[wire.Record, int], excess: int
) -> MessageWriter:
    """A client can ask for missing addresses, unlike for missing instances."""
    while excess > 0 and sizes_of_addresses:
        address, written = sizes_of_addresses.popitem()
        excess -= written and len(address.owner) + RECORD_BYTES_MIN
    writer = MessageWriter(question, True)
    for section in ([item.record for item in items], (), sizes_of_addresses):
        writer.add(section)
    return writer


def _with_one_address(item: Item) -> Item:
    """One of each family, with the CNAMEs that lead to it: a target's many addresses must not crowd out instances."""
    if len(item.addresses) <= 1:
        return item
    return Item(item.record, list({(record.owner, record.type): record for record in item.addresses}.values()))


def limits_of(question: Question, settings: DnsSettings, over_tcp: bool, size_max: int) -> tuple[int, int]:
    """The maximum numbers of answers and of bytes."""
    size = size_max if over_tcp else min(question.payload or 0, wire.DATAGRAM_MAX, size_max)
    if size <= wire.PLAIN_MAX:
        return max(1, min(settings.udp_answer_limit, PLAIN_ANSWERS_MAX)), wire.PLAIN_MAX
    room = size - wire.HEADER_BYTES - len(question.raw)
    if question.type == wire.SRV:
        return min(SRV_ANSWERS_MAX, room // SRV_BYTES_MIN), size
    return room // RECORD_BYTES_MIN, size
