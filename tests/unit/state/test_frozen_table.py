"""A frozen table shares its rows with the live one, and must not show later writes: snapshots are made of it."""

from operator import itemgetter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.state.filtered_table import FilteredTable
from pyconsul.state.journal import Journal
from pyconsul.state.table import Table


@pytest.mark.storage
@given(st.lists(st.tuples(st.sampled_from(["put", "put", "delete", "load"]), st.integers(0, 4)), min_size=10))
def test_a_point_in_time_view_of_a_table_does_not_show_later_writes(writes: list[tuple[str, int]]) -> None:
    table, frozen = Table(Journal(), tuple, itemgetter(0)), []
    for version, (method, key) in enumerate(writes):
        getattr(table, method)({"put": (key, version), "delete": key, "load": [(key, version)]}[method])
        frozen.append((iter(table.freeze()), table.values()))
    for rows, expected in frozen:
        assert list(rows) == expected
    assert not table._frozen, "rows are saved only while somebody can read them"


@pytest.mark.access_control
def test_a_point_in_time_view_of_a_filtered_table_has_only_the_rows_that_pass_the_filter() -> None:
    table = Table(Journal(), str, str)
    table.extend(["hidden", "visible"])
    assert list(FilteredTable(table, lambda row: row if row == "visible" else None).freeze()) == ["visible"]
