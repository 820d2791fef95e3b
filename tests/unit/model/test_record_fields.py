"""The tables of fields: they have all that the records have, and read and show it."""

from __future__ import annotations

import json

import msgspec
import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.codec.fields import DURATION, FLAG, INTEGER, TEXT, TEXTS, Field, Reader, as_dict, or_null, serializer
from pyconsul.errors import DecodeError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import AGENT_CHECK, AGENT_SERVICE, CHECK, NODE, SERVICE, Check, Node, Service
from pyconsul.model.session import SESSION, Session
from pyconsul.model.user_event import EVENT, UserEvent


@pytest.mark.parametrize(
    ("record", "table", "not_shown"),
    [
        (Node, NODE, set()),
        (Service, SERVICE, {"node", "weights_passing", "weights_warning", "is_sidecar"}),
        (Check, CHECK, set()),
        (CheckDefinition, AGENT_CHECK, {"shows_times", "secret"}),
        (Session, SESSION, set()),
        (UserEvent, EVENT, set()),
    ],
)
def test_no_field_is_forgotten(record: type[msgspec.Struct], table: tuple[Field, ...], not_shown: set[str]) -> None:
    attributes = {field.attribute for field in table if field.attribute}
    assert set(record.__struct_fields__) - attributes == not_shown


class Thing(msgspec.Struct):
    name: str = ""
    tags: list[str] | None = None
    size: int = 0


THING = (
    Field("Name", "name", TEXT),
    Field("AllTags", "tags", TEXTS, empty=[], underscored=True),
    Field("Size", "size", INTEGER, omit=True),
    Field("Old", "", FLAG),
    Field("Fixed", "", INTEGER, empty=7),
)


def test_reading() -> None:
    assert Reader(THING)({"NAME": "a", "alltags": ["x", None], "Size": None, "old": True}) == {
        "name": "a",
        "tags": ["x", ""],
    }
    assert Reader(THING)(None) == {}
    assert Reader(THING, strict=False)({"Unknown": 1}) == {}
    assert Reader(THING, underscored=True)({"all_tags": []}) == {"tags": []}
    assert Reader([Field("Size", "size", or_null(INTEGER))])({"Size": None}) == {"size": None}


def test_a_check_may_repeat_the_id_of_its_service() -> None:
    checks = [{"TTL": 1e10, "ServiceID": "web"}, {"TTL": "10s", "service_id": "web"}]
    given = Reader(AGENT_SERVICE)({"Name": "web", "Check": checks[0], "Checks": checks})
    assert given == {"service": "web", "check": {"ttl_ns": 10 * SECOND}, "checks": [{"ttl_ns": 10 * SECOND}] * 2}


@pytest.mark.parametrize(("given", "read"), [("1.5s", 1_500_000_000), (7, 7), (1.5e9, 1_500_000_000), (-2.9, -2)])
def test_durations(given: object, read: int) -> None:
    assert DURATION.read(given) == read


@pytest.mark.parametrize("given", [True, 1e30, float("inf"), float("nan"), []])
def test_no_durations(given: object) -> None:
    with pytest.raises(DecodeError):
        DURATION.read(given)


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"all_tags": []}, 'json: unknown field "all_tags"'),
        ({"Size": "1"}, "json: cannot unmarshal string into Go struct field .Alias.Size of type int"),
        ([], "json: cannot unmarshal array into Go value of type object"),
    ],
)
def test_what_cannot_be_read(given: object, text: str) -> None:
    with pytest.raises(DecodeError) as refused:
        Reader(THING)(given)
    assert str(refused.value) == text


def test_showing() -> None:
    show = serializer("Thing", THING)
    assert json.loads(msgspec.json.encode(show(Thing("a")))) == {"Name": "a", "AllTags": [], "Fixed": 7}
    assert as_dict(show(Thing("a", ["x"], 2))) == {"Name": "a", "AllTags": ["x"], "Size": 2, "Fixed": 7}
