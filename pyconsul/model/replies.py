"""Field tables for objects in RPC replies that are not stored records.

These objects need tables because some of their fields have different types in JSON and in MessagePack.
"""

from typing import Any

from pyconsul.codec.fields import ANY, BYTES, DURATION, list_of, nested
from pyconsul.model.common import TIME, ZERO_TIME, named_fields, time_to_json

INTENTION = named_fields(
    "ID? Description? SourceNS SourceName DestinationNS DestinationName SourcePeer? SourceType Action? "
    "Permissions? JWT? Meta? Precedence CreatedAt? UpdatedAt? Hash? CreateIndex ModifyIndex",
    CreatedAt=TIME, UpdatedAt=TIME, Hash=BYTES,
)  # fmt: skip
REPLICATION = named_fields(
    "Enabled Running SourceDatacenter ReplicationType ReplicatedIndex ReplicatedRoleIndex ReplicatedTokenIndex "
    "LastSuccess LastError LastErrorMessage",
    LastSuccess=TIME, LastError=TIME,
)  # fmt: skip

_STATUSES = ("none", "alive", "leaving", "left", "failed")
_SERF_STATUS = ANY._replace(
    json_to_msgpack=lambda name: _STATUSES.index(name) if name in _STATUSES else 0,
    msgpack_to_json=lambda number: _STATUSES[number if number in range(len(_STATUSES)) else 0],
)


def _whole_second(value: Any) -> str:
    return f"{(time_to_json(value) or ZERO_TIME)[:19]}Z"


_SERVER = named_fields(
    "ID Name Address SerfStatus Version Leader LastContact LastTerm LastIndex Healthy Voter StableSince",
    SerfStatus=_SERF_STATUS, LastContact=DURATION, StableSince=TIME._replace(msgpack_to_json=_whole_second),
)  # fmt: skip
SERVER_HEALTH = named_fields("Healthy FailureTolerance Servers", Servers=list_of(nested(*_SERVER)))
