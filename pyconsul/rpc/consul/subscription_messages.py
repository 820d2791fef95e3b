"""The messages of ``subscribe.StateChangeSubscription/Subscribe``: its request, and events about a service's health."""

import msgspec

from pyconsul.api.catalog.as_json import serialize_health
from pyconsul.api.feed.subscriber import ResetError
from pyconsul.codec import protobuf
from pyconsul.codec.json import encode
from pyconsul.codec.protobuf import framed, integer, sized
from pyconsul.errors import DecodeError
from pyconsul.model.catalog import Health, write_health
from pyconsul.rpc.wire.grpc_status import INVALID, UNIMPLEMENTED, GrpcStatusError

SUBSCRIBE = b"/subscribe.StateChangeSubscription/Subscribe"

SERVICE_HEALTH, SERVICE_HEALTH_CONNECT = 1, 2
"""The numbers of the two subscription topics that this server supports."""

EVENT_BYTES_MAX = 4 * 1024 * 1024
"""The size limit of an event, half of what client agents accept. The changes at one index must fit into one event."""

BATCH_BYTES = 256 * 1024
"""A snapshot is sent in events of about this size."""

DEREGISTERED = 1


class SubscribeRequest(msgspec.Struct, frozen=True):
    """A request to subscribe to the service ``name``. ``index`` is the last index that the subscriber has received."""

    topic: int
    name: bytes
    secret: bytes
    index: int
    datacenter: bytes
    peer: bytes


def decode_request(message: bytes) -> SubscribeRequest:
    """Decodes and validates the protobuf request of a subscription. Raises GrpcStatusError."""
    try:
        fields = protobuf.read(message)
        subject = protobuf.read(_bytes(fields, 10))
        name, peer = _bytes(subject, 1) or _bytes(fields, 2), _bytes(subject, 4) or _bytes(fields, 8)
        secret, datacenter = _bytes(fields, 3), _bytes(fields, 5)
    except DecodeError as error:
        raise GrpcStatusError(INVALID, str(error)) from error
    topic, index = fields.get(1), fields.get(4, 0)
    if topic not in (SERVICE_HEALTH, SERVICE_HEALTH_CONNECT):
        raise GrpcStatusError(UNIMPLEMENTED, f"this server does not tell changes of topic {topic!r}")
    if not name:
        raise GrpcStatusError(INVALID, "a subscription needs the name of a service")
    return SubscribeRequest(int(topic), name, secret, index if isinstance(index, int) else 0, datacenter, peer)


def encode_request(request: SubscribeRequest) -> bytes:
    """Encodes a subscription request as protobuf. The service name is repeated in field 2 for older servers."""
    subject = sized(1, request.name) + sized(4, request.peer)
    return b"".join(
        (
            integer(1, request.topic), sized(2, request.name), sized(3, request.secret), integer(4, request.index),
            sized(5, request.datacenter), sized(8, request.peer), sized(10, subject),
        )
    )  # fmt: skip


def _bytes(fields: dict[int, int | bytes], number: int) -> bytes:
    value = fields.get(number, b"")
    if not isinstance(value, bytes):
        raise DecodeError(f"protobuf: field {number} is a number")
    return value


def registered(index: int, instance: bytes) -> bytes:
    """Encodes the registration or update of an instance, given as JSON, as one change within an event."""
    return _change(index, write_health(2, msgspec.json.decode(instance)))


def deregistered(index: int, node: str, service_id: str) -> bytes:
    instance = {"Node": {"Node": node}, "Service": {"ID": service_id}}
    return _change(index, integer(1, DEREGISTERED) + write_health(2, instance))


def _change(index: int, update: bytes) -> bytes:
    return sized(1, integer(1, index) + sized(10, update))


def _batch(index: int, changes: list[bytes]) -> bytes:
    return framed(integer(1, index) + sized(4, b"".join(changes)))


class HealthEvents:
    """The ``WireFormat`` that encodes changes of a service's health as framed gRPC messages."""

    new_snapshot = framed(integer(3, 1))

    def identity(self, item: Health) -> tuple[str, str]:
        """Returns the node name and the service ID in their original case, as client agents compare them exactly."""
        return item.node.node, item.service.id

    def upsert(self, index: int, item: Health) -> bytes:
        return registered(index, encode(serialize_health(item)))

    def removal(self, index: int, item: Health) -> bytes:
        return deregistered(index, *self.identity(item))

    def event(self, index: int, changes: list[bytes]) -> bytes:
        if sum(map(len, changes)) > EVENT_BYTES_MAX:
            raise ResetError("too much has changed for one event")
        return _batch(index, changes)

    def snapshot(self, index: int, upserts: list[bytes]) -> bytes:
        batches, begin, size = [], 0, 0
        for end, upsert in enumerate(upserts, 1):
            size += len(upsert)
            if size >= BATCH_BYTES or end == len(upserts):
                batches.append(_batch(index, upserts[begin:end]))
                begin, size = end, 0
        return b"".join(batches)

    def end_of_snapshot(self, index: int) -> bytes:
        return framed(integer(1, index) + integer(2, 1))


HEALTH_EVENTS = HealthEvents()
