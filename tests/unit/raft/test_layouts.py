"""Servers of all versions read each other's messages, and their logs."""

from typing import get_args

from pyconsul.formats import FORMAT
from pyconsul.raft.messages import AnyMessage, Configuration, Entry, HardState, SnapshotMeta
from tests.releases import layouts


def test_raft_messages_and_records_keep_their_released_layouts() -> None:
    kinds = (Entry, Configuration, HardState, SnapshotMeta, *get_args(AnyMessage))
    layouts.check("raft", {kind.__name__: kind for kind in kinds}, FORMAT)
