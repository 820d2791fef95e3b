"""The lists of differences from Consul agree with the declared metrics."""

import fnmatch

from pyconsul.telemetry.differences import ABSENT, DIFFERENT
from pyconsul.telemetry.names import ALL

NAMES = [metric.name for metric in ALL]


def test_each_metric_listed_as_differing_from_consuls_is_defined() -> None:
    assert [pattern for pattern in " ".join(DIFFERENT).split() if not fnmatch.filter(NAMES, pattern)] == []


def test_no_consul_metric_listed_as_unimplemented_is_defined() -> None:
    assert [pattern for pattern in " ".join(ABSENT).split() if fnmatch.filter(NAMES, pattern)] == []
