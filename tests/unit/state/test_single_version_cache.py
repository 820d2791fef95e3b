"""A cache of one version keeps no outdated values."""

from pyconsul.state.cache import ENTRY_BYTES
from pyconsul.state.single_version_cache import SingleVersionCache


def test_value_of_a_new_version_drops_all_older_values() -> None:
    cache: SingleVersionCache[str] = SingleVersionCache(1 << 20)
    cache.put("a", 1, "A", 10)
    cache.put("b", 1, "B", 10)
    assert (cache.find("a", 1), cache.find("b", 1)) == ("A", "B")
    cache.put("c", 2, "C", 10)
    assert (cache.find("a", 1), cache.find("c", 2), cache.size) == (None, "C", 10 + ENTRY_BYTES)
