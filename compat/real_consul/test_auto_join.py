"""Consul and pyconsul read entries of cloud auto-join alike, and find the same instances."""

from pathlib import Path

import pytest

from compat.real_consul.auto_join import both_agents
from tests.kit.processes import AddressBlock
from tests.support.clouds import AWS_ENTRY, Mock, aws, cloud, run_instance

__all__ = ["aws", "cloud"]

pytestmark = pytest.mark.slow

INVALID = [
    "provider=", 'provider=""', "noprovider=a", "provider=a provider=b", "provider=a region", "provider=a region==b",
    'provider=a region="b', 'provider=a region="b\\', 'provider=a "b', r'provider=a region="\q"',
    r'provider=a region="\400"', r'provider=a region="\ud800"', 'provider=a region="\n"', "provider=a region='b c d'",
]  # fmt: skip


def test_auto_join_logs_the_same_errors_and_instances_as_consul(consul: str, aws, cloud: Mock, tmp_path: Path) -> None:
    with AddressBlock() as block:
        ec2 = aws("ec2")
        for number, tag in enumerate(['a "b"=ä', "'c%20'", "other"], 1):
            run_instance(ec2, block.address(number), tag)
        tags = [r'tag_value = "a \"b\"\x3d\u00e4" unknown=1', "\ttag_value='c%20' addr_type=what"]
        valid = [f"{AWS_ENTRY} endpoint={cloud.url} tag_key=role {tag}" for tag in tags]
        theirs, ours = both_agents(consul, tmp_path, [*INVALID, *valid])
        assert ours == theirs
        assert ours[-2:] == [f"servers={block.address(1)}", f"servers={block.address(2)}"]
