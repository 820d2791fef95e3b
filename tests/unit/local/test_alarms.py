"""Alarms come in their order, whatever was set, put off or forgotten before."""

from hypothesis import given
from hypothesis import strategies as st

from pyconsul.local.timers import TimerHeap

IDS = st.sampled_from("abc")
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("set"), IDS, st.integers(0, 20)),
        st.tuples(st.just("forget"), IDS, st.just(0)),
        st.tuples(st.just("due"), st.just(""), st.integers(0, 20)),
    )
)


@given(STEPS)
def test_timer_heap_returns_due_ids_in_order_like_a_simple_reference_model(steps: list[tuple[str, str, int]]) -> None:
    alarms, table = TimerHeap(), dict[str, int]()
    for what, id_, time in steps:
        if what == "set":
            alarms.set(id_, time)
            table[id_] = min(time, table.get(id_, time))
        elif what == "forget":
            alarms.forget(id_)
            table.pop(id_, None)
        else:
            due = {each for each in table if table[each] <= time}
            found = alarms.due(time)
            assert set(found) == due and len(found) == len(due)
            assert found == sorted(found, key=table.__getitem__)
            for each in due:
                del table[each]
        assert alarms.next() == min(table.values(), default=None)
