"""Config entries: under which names they are found."""

from typing import Any

from pyconsul.model.config_entry import ConfigEntry
from pyconsul.state.fsm.commands import ConfigEntryDelete, ConfigEntrySet


def test_config_entry_names_are_case_insensitive(driver: Any) -> None:
    entries = driver.store.config_entries
    assert driver.do(ConfigEntrySet(ConfigEntry("service-defaults", "Web", {"Protocol": "http"}), -1))
    assert entries.get("service-defaults", "web").name == "Web"
    assert driver.do(ConfigEntrySet(ConfigEntry("service-defaults", "web", {"Protocol": "tcp"}), -1))
    assert [entry.name for entry in entries.of_kind("service-defaults")] == ["web"]
    assert driver.do(ConfigEntrySet(ConfigEntry("service-defaults", "WEB", {"Protocol": "tcp"}), -1))
    assert [entry.name for entry in entries.of_kind("service-defaults")] == ["WEB"]
    assert driver.do(ConfigEntrySet(ConfigEntry("service-defaults", "WEB", {"Protocol": "tcp"}), 0)), "nothing changes"
    assert not driver.do(ConfigEntrySet(ConfigEntry("service-defaults", "web", {"Protocol": "tcp"}), 0))
    assert driver.do(ConfigEntryDelete("service-defaults", "wEB", -1))
    assert entries.of_kind("service-defaults") == []
