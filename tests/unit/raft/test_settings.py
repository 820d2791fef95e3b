"""Settings and configurations that the core refuses, and what it tells the operator."""

from typing import Any

import pytest

from pyconsul.errors import CallerError, ConfigError, DecodeError
from pyconsul.raft.config import RaftConfig, RemoveServer, changed, checked, decode_configuration
from tests.unit.raft.harness import members


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"id": ""}, "the server's id is empty$"),
        ({"max_inflight": 0}, "max_inflight must be at least 1, not 0"),
        ({"trailing_entries": -1}, "trailing_entries.* must not be negative$"),
        ({"trailing_bytes": -1}, ".*trailing_bytes.* must not be negative$"),
        ({"lease_margin_ticks": -1}, ".*lease_margin_ticks must not be negative$"),
        ({"election_ticks": 4}, "an election timeout of 4 ticks leaves no lease"),
    ],
)
def test_a_setting_out_of_range_raises_an_error_that_names_it(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=f"^raft: {message}"):
        RaftConfig(**{"id": "a", **settings})


def test_a_configuration_without_a_voter_is_refused_alike_at_bootstrap_and_later() -> None:
    message = r"^need at least one voter in the Raft configuration$"
    with pytest.raises(CallerError, match=message):
        checked(members(nonvoters=["a"]))
    with pytest.raises(CallerError, match=message):
        changed(members("a"), RemoveServer("a"))


def test_a_first_configuration_with_a_server_twice_is_refused() -> None:
    with pytest.raises(CallerError, match=r"^a Raft configuration needs a distinct id"):
        checked(members("a", "a"))


def test_a_corrupt_configuration_entry_is_reported_as_such() -> None:
    with pytest.raises(DecodeError, match="configuration entry cannot be read"):
        decode_configuration(b"\xc1")
