"""Tables of fields read and serialize records, and refuse to be declared with a field missing."""

import json

import msgspec
import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.codec.field_table import NOT_IN_PROTOBUF, msgpack_to_json, protobuf_message, table_of
from pyconsul.codec.fields import ANY, DURATION, FLAG, INTEGER, TEXT, TEXTS, Field, Reader, as_dict, or_null, serializer
from pyconsul.errors import DecodeError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import AGENT_CHECK, AGENT_SERVICE


def test_requests_can_set_every_field_of_a_check_definition_except_two_internal_fields() -> None:
    attributes = {field.attribute for field in AGENT_CHECK}
    assert set(CheckDefinition.__struct_fields__) - attributes == {"shows_times", "secret"}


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


def test_fields_are_read_by_their_names_in_any_case() -> None:
    assert Reader(THING)({"NAME": "a", "alltags": ["x", None], "Size": None, "old": True}) == {
        "name": "a",
        "tags": ["x", ""],
    }
    assert Reader(THING)(None) == {}
    assert Reader(THING, strict=False)({"Unknown": 1}) == {}
    assert Reader(THING, underscored=True)({"all_tags": []}) == {"tags": []}
    assert Reader([Field("Size", "size", or_null(INTEGER))])({"Size": None}) == {"size": None}


def test_service_id_in_an_embedded_check_is_accepted_and_ignored() -> None:
    checks = [{"TTL": 1e10, "ServiceID": "web"}, {"TTL": "10s", "service_id": "web"}]
    given = Reader(AGENT_SERVICE)({"Name": "web", "Check": checks[0], "Checks": checks})
    assert given == {"service": "web", "check": {"ttl_ns": 10 * SECOND}, "checks": [{"ttl_ns": 10 * SECOND}] * 2}


@pytest.mark.parametrize(("given", "read"), [("1.5s", 1_500_000_000), (7, 7), (1.5e9, 1_500_000_000), (-2.9, -2)])
def test_a_duration_field_reads_valid_durations(given: object, read: int) -> None:
    assert DURATION.read(given) == read


@pytest.mark.parametrize("given", [True, 1e30, float("inf"), float("nan"), []])
def test_a_duration_field_refuses_booleans_lists_nan_and_overflow(given: object) -> None:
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
def test_an_unreadable_field_is_refused_with_a_reason(given: object, text: str) -> None:
    with pytest.raises(DecodeError) as refused:
        Reader(THING)(given)
    assert str(refused.value) == text


def test_a_record_is_serialized_with_the_json_names_from_its_field_table() -> None:
    serialize = serializer("Thing", THING)
    assert json.loads(msgspec.json.encode(serialize(Thing("a")))) == {"Name": "a", "AllTags": [], "Fixed": 7}
    assert as_dict(serialize(Thing("a", ["x"], 2))) == {"Name": "a", "AllTags": ["x"], "Size": 2, "Fixed": 7}


def test_a_field_table_that_omits_a_struct_attribute_raises_type_error() -> None:
    with pytest.raises(TypeError, match=r"Thing\.size would be lost .*: add a Field to the table of Thing"):
        table_of(Thing, *THING[:2])
    assert table_of(Thing, *THING[:2], not_carried=["size"]).from_msgpack({"Name": "a"}, size=3) == Thing("a", None, 3)


def test_a_field_table_that_names_an_unknown_attribute_raises_type_error() -> None:
    with pytest.raises(TypeError, match="the table of Thing names owner"):
        table_of(Thing, *THING, Field("Owner", "owner", TEXT))


@pytest.mark.parametrize(
    ("field", "message"),
    [
        (Field("Owner", "owner", TEXT), "Owner is sent in protobuf: give it its number, or NOT_IN_PROTOBUF"),
        (Field("Owner", "owner", TEXT, 1), "Owner has the protobuf number of Name"),
        (Field("Owner", "owner", ANY, 2), "Owner is sent in protobuf: give its Kind a to_protobuf"),
    ],
)
def test_a_field_without_a_unique_protobuf_number_or_an_encoder_raises_type_error(field: Field, message: str) -> None:
    with pytest.raises(TypeError, match=message):
        protobuf_message([Field("Name", "name", TEXT, 1), field])


def test_protobuf_encoding_includes_only_fields_with_a_field_number() -> None:
    fields = [Field("A", "a", TEXT, 3), Field("B", "b", TEXT, NOT_IN_PROTOBUF), Field("C", "c", INTEGER, (2, 1))]
    assert protobuf_message(fields)(1, {"A": "a", "B": "b", "C": 7}) == b"\x0a\x07\x12\x02\x08\x07\x1a\x01a"


@pytest.mark.parametrize(
    "value",
    [
        {b"Name": b"a\xff", b"AllTags": [b"x"], b"Size": None, b"Later": 1},
        {"Name": "a\udcff", "AllTags": ["x"], "Size": 0, "Later": 1},
    ],
    ids=["archive", "rpc"],
)
def test_msgpack_decoding_replaces_invalid_utf_8_and_drops_unknown_fields(value: object) -> None:
    assert table_of(Thing, *THING).from_msgpack(value) == Thing("a\ufffd", ["x"])
    assert msgpack_to_json(THING)(value) == {"Name": "a\ufffd", "AllTags": ["x"]}


def test_a_msgpack_type_error_names_the_record_type() -> None:
    with pytest.raises(DecodeError, match=r"^Thing: .* string into Go value of type int"):
        table_of(Thing, *THING).from_msgpack({b"Size": b"1"})
