"""What Serf shares with its parts: queries, name conflicts and changes of address."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from pyconsul.gossip.admission import MergeCheck
from pyconsul.gossip.context import GossipContext
from pyconsul.gossip.member import Member
from pyconsul.gossip.members import Members
from pyconsul.gossip.serf_queues import SerfQueues
from pyconsul.gossip.snapshot import Recorder
from pyconsul.gossip.swim import Swim
from pyconsul.gossip.timings import Timings


class SerfConfig(msgspec.Struct, kw_only=True):
    """``reconnect_timeout_of(member, default)``: seconds until a failed or left member is reaped."""

    tags: dict[str, str]
    timings: Timings
    is_wan: bool = False
    merge_check: MergeCheck | None = None
    reconnect_timeout_of: Callable[[Member, float], float] | None = None


class SerfBase:
    """The base of ``Serf``, which sets the fields."""

    config: SerfConfig
    context: GossipContext
    members: Members
    queues: SerfQueues
    recorder: Recorder | None
    swim: Swim

    @property
    def me(self) -> str:
        return self.swim.me
