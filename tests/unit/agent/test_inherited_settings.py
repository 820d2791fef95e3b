"""Which size limits a client agent takes from its servers' gossip tags."""

import pytest

from pyconsul.agent.inherited_settings import size_limit_tags, with_limits_of_servers
from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul.config.sections import SIZE_LIMITS
from pyconsul.testing.config import agent_config

DEFAULT = 524_288


@pytest.mark.parametrize("name", SIZE_LIMITS)
@pytest.mark.parametrize(
    ("own", "of_servers", "expected"),
    [
        (None, [], DEFAULT),
        (None, [100], DEFAULT),
        (None, [DEFAULT, 2_000_000, 1_000_000], 2_000_000),
        (100, [1_000_000], 100),
        (DEFAULT, [1_000_000], DEFAULT),
        (2_000_000, [1_000_000], 2_000_000),
    ],
)
def test_client_raises_a_size_limit_to_the_servers_maximum_only_if_unconfigured(name, own, of_servers, expected):
    tags = [size_limit_tags(agent_config(server=True, limits={name: size})) for size in of_servers]
    limits = with_limits_of_servers(agent_config(limits={name: own} if own else {}), tags).limits
    assert [getattr(limits, each) for each in SIZE_LIMITS] == [
        expected if each == name else DEFAULT for each in SIZE_LIMITS
    ]


@pytest.mark.parametrize(("tag", "expected"), [("-1", DEFAULT), ("big", DEFAULT), ("9" * 400, CHANGE_BYTES_MAX)])
def test_invalid_size_limit_in_a_servers_tag_is_ignored_and_a_huge_one_is_clamped(tag, expected):
    assert with_limits_of_servers(agent_config(), [{"kv_max_value_size": tag}]).limits.kv_max_value_size == expected


def test_server_with_default_settings_advertises_no_size_limit_tags():
    assert size_limit_tags(agent_config(server=True)) == {}
