"""The reference describes every metric."""

from pyconsul.telemetry.names import ALL
from pyconsul.telemetry.reference import reference


def test_every_metric_has_one_row_with_a_description() -> None:
    lines = reference().partition("\n## ")[0].splitlines()
    rows = [line.split("|") for line in lines if line.startswith("| `")]
    described = [cells[1].strip(" `") for cells in rows if len(cells[-2].split()) >= 5]
    assert sorted(described) == sorted(metric.name for metric in ALL), (
        "in pyconsul/telemetry/names.py, declare each metric once, with a description of at least five words: "
        f"{[metric.name for metric in ALL if described.count(metric.name) != 1]}"
    )
