"""The fields of prepared queries in the bodies of requests. They have the names of ``records.prepared_query``."""

from __future__ import annotations

from pyconsul.codec.fields import FLAG, INTEGER, TEXT, TEXT_MAP, TEXTS, UNSIGNED, Field, Kind, list_of, nested


def _fields(**kinds: Kind) -> tuple[Field, ...]:
    return tuple(Field(name, name, kind) for name, kind in kinds.items())


_TARGET = nested(*_fields(Peer=TEXT, Datacenter=TEXT), go="QueryFailoverTarget")
_FAILOVER = _fields(NearestN=INTEGER, Datacenters=TEXTS, Targets=list_of(_TARGET))
_SERVICE = _fields(
    Service=TEXT,
    SamenessGroup=TEXT,
    Failover=nested(*_FAILOVER, go="QueryFailoverOptions"),
    OnlyPassing=FLAG,
    IgnoreCheckIDs=TEXTS,
    Near=TEXT,
    Tags=TEXTS,
    NodeMeta=TEXT_MAP,
    ServiceMeta=TEXT_MAP,
    Connect=FLAG,
    Peer=TEXT,
)
PREPARED_QUERY = _fields(
    ID=TEXT,
    Name=TEXT,
    Session=TEXT,
    Token=TEXT,
    Template=nested(*_fields(Type=TEXT, Regexp=TEXT, RemoveEmptyTags=FLAG), go="QueryTemplateOptions"),
    Service=nested(*_SERVICE, go="ServiceQuery"),
    DNS=nested(*_fields(TTL=TEXT), go="QueryDNSOptions"),
    CreateIndex=UNSIGNED,
    ModifyIndex=UNSIGNED,
)
