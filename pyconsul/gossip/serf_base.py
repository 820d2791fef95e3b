"""Serf's settings, and the fields that queries, name conflicts and address changes use without importing serf.py."""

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
    """The settings of the Serf layer.

    ``reconnect_timeout_of(member, default)`` returns the seconds until a failed or left member is reaped.
    """

    tags: dict[str, str]
    timings: Timings
    is_wan: bool = False
    merge_check: MergeCheck | None = None
    reconnect_timeout_of: Callable[[Member, float], float] | None = None


class SerfBase:
    """The fields of ``Serf`` that its components may use. They are declared here, and assigned by ``Serf``."""

    config: SerfConfig
    context: GossipContext
    members: Members
    queues: SerfQueues
    recorder: Recorder | None
    swim: Swim

    @property
    def me(self) -> str:
        return self.swim.me
