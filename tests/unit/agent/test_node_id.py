"""The id of a node."""

from pathlib import Path

import pytest

from pyconsul.agent.node_id import read_host_id, setup_node_id, uuid_error
from pyconsul.errors import ConfigError
from pyconsul.storage.text_file import TextFile

ONE = "df8c49f7-7541-832e-9655-66cbe0524c7a"


class Kept(TextFile):
    def __init__(self, text: str | None = None) -> None:
        super().__init__(Path("nowhere"))
        self.text = text

    def read(self) -> str | None:
        return self.text

    def write(self, text: str) -> None:
        self.text = text


def test_node_id_is_generated_once_and_persisted_in_the_data_dir(tmp_path: Path) -> None:
    store = TextFile(tmp_path / "data" / "node-id")
    first = setup_node_id("", str(tmp_path), store)
    assert uuid_error(first) is None
    assert setup_node_id("", str(tmp_path), store) == first
    assert (tmp_path / "data" / "node-id").read_bytes() == first.encode()


def test_configured_node_id_is_lowercased_and_not_persisted() -> None:
    store = Kept()
    assert setup_node_id(ONE.upper(), "d", store) == ONE
    assert store.text is None


def test_node_id_is_generated_without_a_data_directory() -> None:
    assert setup_node_id("", "", None, make=lambda: ONE) == ONE


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("xyz", "uuid string is wrong length"),
        ("df8c49f77541-832e-9655-66cbe0524c7a-", "uuid is improperly formatted"),
        ("zf8c49f7-7541-832e-9655-66cbe0524c7a", "encoding/hex: invalid byte: U+007A 'z'"),
    ],
)
def test_invalid_node_id_is_refused_with_its_source_and_the_reason(text: str, reason: str) -> None:
    with pytest.raises(ConfigError) as given:
        setup_node_id(text, "d", Kept())
    assert str(given.value) == f"failed to setup node ID: specified NodeID is invalid: {reason}"
    with pytest.raises(ConfigError) as kept:
        setup_node_id("", "d", Kept(text))
    assert str(kept.value) == f"failed to setup node ID: NodeID in d/node-id is invalid: {reason}"


def test_host_based_node_id_is_used_unless_an_id_is_persisted() -> None:
    store = Kept()
    assert setup_node_id("", "d", store, from_host=True, host_id=lambda: ONE, make=lambda: "no") == ONE
    assert store.text == ONE
    other = ONE.replace("d", "e")
    assert setup_node_id("", "d", Kept(other), from_host=True, host_id=lambda: ONE) == other
    assert setup_node_id("", "d", Kept(), from_host=True, host_id=lambda: None, make=lambda: ONE) == ONE


def test_host_id_is_stable_and_either_a_valid_uuid_or_none() -> None:
    found = read_host_id()
    assert found is None or uuid_error(found) is None
    assert found == read_host_id()
