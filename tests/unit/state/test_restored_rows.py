"""Rows that only an edited snapshot has: repeated links, and tombstones whose indexes are out of order."""

from pyconsul.errors import ApplyError
from pyconsul.model.acl import LINKS, Token
from pyconsul.state.acl import TOKENS
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.journal import Journal
from pyconsul.state.store import Store
from pyconsul.state.tombstones import Tombstones


def test_duplicate_acl_link_in_an_archive_is_restored_once() -> None:
    assert LINKS.from_msgpack is not None
    assert LINKS.from_msgpack([{b"ID": b"p"}, {b"ID": b"q"}, {b"ID": b"p"}]) == ["p", "q"]


def test_deleting_a_token_with_a_duplicate_policy_link_fails_as_in_released_versions() -> None:
    machine = StateMachine(Store())
    tokens = Token("1", "before"), Token("2", "twice", policies=["p", "p"]), Token("3", "after")
    for index, token in enumerate(tokens, 1):
        machine.apply(index, c.AclSet(token))
    assert isinstance(machine.apply(4, c.AclDelete(TOKENS, [token.secret for token in tokens])), ApplyError)
    acl = machine.store.acl
    assert [token.secret for token in acl.tokens.values()] == ["after", "twice"] and acl.index(TOKENS) == 3
    machine.apply(5, c.AclSet(Token("4", "other", policies=["p"])))
    assert machine.apply(6, c.AclDelete(TOKENS, ["twice"])) is True, "another token has the link, too"


def test_a_delete_in_an_unknown_acl_table_is_refused() -> None:
    assert isinstance(StateMachine(Store()).apply(1, c.AclDelete("none", ["a"])), ApplyError)


def test_a_replaced_tombstone_with_a_large_index_delays_no_reaping() -> None:
    """A replica that has loaded a snapshot does not know of it."""
    tombstones = Tombstones(Journal())
    tombstones.extend([(b"a", 1000), (b"a", 5)])
    assert tombstones.reap(5) == 1 and not tombstones


def test_the_length_of_a_tombstone_snapshot_matches_its_rows_despite_a_duplicate_tombstone() -> None:
    tombstones = Tombstones(Journal())
    tombstones.extend([(b"a", 5), (b"b", 9), (b"a", 5)])
    tombstones.reap(5)
    view = tombstones.freeze()
    assert list(view) == [(b"a", 5), (b"b", 9)] and len(view) == 2
