"""Encodes answers, truncated to what the client can receive. docs/reference/dns.md, "Limits"."""

from __future__ import annotations

from itertools import chain

from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.wire import MessageWriter, Question
from pyconsul.dns.zone import Reply

PLAIN_ANSWERS_MAX = 8
UDP_BYTES_MAX = 4096
RECORD_BYTES_MIN = 16
"""The smallest record is an A record whose name is a compression pointer."""
TCP_ANSWERS = 4096
TCP_SRV_ANSWERS = 1024


def encode_reply(question: Question, reply: Reply, settings: DnsSettings, flags: int, limits: tuple[int, int]) -> bytes:
    """The whole message. ``flags``: to be set in its header. ``limits``: from ``limits_of``.

    If it is too large, answers are dropped from the end. Of the other sections, only their targets' addresses stay.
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
        writer.add(dict.fromkeys(chain(reply.additional, others)))
        data = writer.end(flags, scope)
        if len(data) <= size:
            return data
    if not items:  # the answer section is complete: drop the additional section
        writer = MessageWriter(question, not settings.disable_compression)
        writer.add(())
        writer.add(reply.authority)
        return writer.end(flags, scope)
    if settings.enable_truncate:
        flags |= wire.TRUNCATED
    items = items[:count]
    while items:
        writer = MessageWriter(question, not settings.disable_compression)
        sizes = writer.add(item.record for item in items)
        writer.add(())
        addresses = dict.fromkeys(chain.from_iterable(item.addresses for item in items))
        sizes_of_addresses = dict(zip(addresses, writer.add(addresses), strict=True))
        data = writer.end(flags, scope)
        excess = len(data) - size
        if excess <= 0:
            return data
        # Several items may share an address: then too few are dropped here, and more in the next round.
        while excess > 0 and items:
            dropped = items.pop()
            excess -= sizes[len(items)] + sum(map(sizes_of_addresses.__getitem__, dropped.addresses))
    return MessageWriter(question, True).end(flags | wire.TRUNCATED, scope)


def limits_of(question: Question, settings: DnsSettings, over_tcp: bool, size_max: int) -> tuple[int, int]:
    """The maximum numbers of answers and of bytes."""
    if over_tcp:
        room = size_max - wire.HEADER_BYTES - len(question.raw)
        return min(TCP_SRV_ANSWERS if question.type == wire.SRV else TCP_ANSWERS, room // RECORD_BYTES_MIN), size_max
    payload = min(question.payload or 0, UDP_BYTES_MAX, size_max)
    if payload > wire.PLAIN_MAX:
        return payload // RECORD_BYTES_MIN, payload
    return max(1, min(settings.udp_answer_limit, PLAIN_ANSWERS_MAX)), wire.PLAIN_MAX
