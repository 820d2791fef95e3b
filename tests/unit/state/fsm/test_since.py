"""Every part of the log and of snapshots has a data format that it began with, and a command needs the newest in it."""

from collections.abc import Iterator
from functools import cache
from typing import Any, get_args

import msgspec
import pytest

from pyconsul.formats import FORMAT, FORMAT_1, FORMAT_2, FORMAT_3, LOG_FORMAT, RELEASES
from pyconsul.model.acl import FOLLOWS, Policy, Rule, Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.required_format import Requirement, newest_format, required_format
from pyconsul.state.fsm.since import COMMANDS, FIELDS, PARTS, VERBS
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import NODES, POLICIES, TOKENS, Store
from pyconsul.state.txn import KV_READS, KV_WRITES
from tests.releases import layouts

PLACE = "declare it in state/fsm/since.py"
POLICY = Policy("p", "p", rules=[Rule("service", "a", False, "read"), Rule("intention", "a", False, "read", FOLLOWS)])
LOCATED = Node("", "n", "10.0.0.1", "dc1", locality={"Region": "r"})


@cache
def records_in(kind: Any) -> frozenset[type[msgspec.Struct]]:
    """All records that a value of this type may hold, commands left out."""

    def found() -> Iterator[type[msgspec.Struct]]:
        if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
            if not issubclass(kind, c.Command):
                yield kind
            for field in msgspec.structs.fields(kind):
                yield from records_in(field.type)
        for part in get_args(kind):
            yield from records_in(part)

    return frozenset(found())


def test_every_command_table_verb_and_record_declares_the_data_format_that_introduced_it() -> None:
    commands = set(get_args(c.AnyCommand))
    parts = Store().parts
    assert COMMANDS.keys() == commands, PLACE
    assert PARTS.keys() == parts.keys(), PLACE
    assert VERBS.keys() == KV_READS | KV_WRITES, PLACE
    stored = records_in(c.AnyCommand).union(*(records_in(part.row_type) for part in parts.values()))
    assert FIELDS.keys() == stored, PLACE


def test_released_data_formats_keep_exactly_their_commands_and_row_kinds() -> None:
    """What is new has the number of the coming release."""
    for layout in layouts.read("commands"):
        assert layout.format >= next(since for kind, since in COMMANDS.items() if kind.__name__ == layout.name)
    for number in range(FORMAT_1, FORMAT):
        known = {layout.name for layout in layouts.read("commands") if layout.format <= number}
        assert known == {kind.__name__ for kind, since in COMMANDS.items() if since <= number}, number
        kinds = {layout.name for layout in layouts.read("snapshots") if layout.format <= number}
        assert kinds == {f"kind {kind}" for kind, since in PARTS.items() if since <= number}, number
    numbers = [*COMMANDS.values(), *PARTS.values(), *VERBS.values(), *(max(counts) for counts in FIELDS.values())]
    assert max(numbers) <= LOG_FORMAT <= FORMAT == max(RELEASES)


def check_counts(value: object, fields: Any, number: int) -> None:
    """``fields``: those that a value had in a data format."""
    if isinstance(value, msgspec.Struct):
        if type(value) in FIELDS:
            counts = FIELDS[type(value)]
            then = counts[max(since for since in counts if since <= number)]
            assert len(fields) == then, f"format {number} of {type(value).__name__} is released: its fields are settled"
        for name, inside in fields.items():
            check_counts(getattr(value, name), inside, number)
    elif isinstance(value, list):
        for item, inside in zip(value, fields, strict=True):
            check_counts(item, inside, number)


def test_released_records_keep_the_number_of_their_fields() -> None:
    for layout in layouts.read("commands"):
        check_counts(c.decode(layout.data), layout.fields, layout.format)
    for layout in layouts.read("snapshots"):
        kind = Store().parts[int(layout.name.removeprefix("kind "))].row_type
        check_counts(msgspec.msgpack.decode(layout.data, type=kind), layout.fields, layout.format)


@pytest.mark.parametrize(
    ("command", "need"),
    [
        (c.KVSet(b"a", b""), Requirement(FORMAT_1, "")),
        (
            c.Register(Node("", "n", "10.0.0.1", "dc1"), Service("n", "s", "s"), [Check("n", "c", "c")]),
            Requirement(FORMAT_1, ""),
        ),
        (c.Register(LOCATED), Requirement(FORMAT_2, "locality")),
        (c.Txn([c.KVOp("set", b"a"), c.NodeOp("get", Node("", "n", "", ""))]), Requirement(FORMAT_1, "")),
        (c.Txn([c.KVOp("set", b"a"), c.KVOp("get-or-empty", b"a")]), Requirement(FORMAT_2, "get-or-empty")),
        (c.Txn([c.NodeOp("set", LOCATED)]), Requirement(FORMAT_2, "locality")),
        (c.AclSet(Token("a", "s")), Requirement(FORMAT_2, "")),
        (c.AclSet(POLICY), Requirement(FORMAT_2, "")),
        (c.RestorePiece("i", 0, NODES, next(encode_rows([LOCATED]))), Requirement(FORMAT_2, "")),
        (c.RestorePiece("i", 0, TOKENS, next(encode_rows([Token("a", "s")]))), Requirement(FORMAT_2, "")),
        (c.RestorePiece("i", 0, POLICIES, next(encode_rows([POLICY]))), Requirement(FORMAT_2, "")),
        (c.FormatSet(FORMAT_3, "0.2.0"), Requirement(FORMAT_3, "")),
    ],
    ids=lambda value: type(value).__name__,
)
def test_required_format_returns_the_oldest_data_format_that_supports_a_command(
    command: c.Command[Any], need: Requirement
) -> None:
    assert required_format(command) == need
    assert newest_format(type(command)) >= need.format
