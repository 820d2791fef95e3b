"""What an agent loads when it starts: every module costs processor time, each time."""

from __future__ import annotations

from typing import get_args

import pytest

from pyconsul.raft.messages import AnyMessage
from pyconsul.state.fsm.commands import AnyCommand


@pytest.mark.parametrize("union", [AnyCommand, AnyMessage])
def test_commands_and_messages_have_no_string_annotations(union: object) -> None:
    for struct in get_args(union):
        assert not any(isinstance(each, str) for each in vars(struct).get("__annotations__", {}).values()), struct
