"""Every way in which the web UI changes many keys, on the folder back/."""

import base64
import json
from typing import Any

from tests.kit.processes import AgentProcess, json_or_none
from tests.ui.seeding import put_many

CHANGES = ("Delete", "Move", "Copy", "Import")


def names(count: int) -> list[str]:
    return [f"{number:04}" for number in range(count)]


def fill(agent: AgentProcess, count: int, folder: str = "back/old/") -> None:
    """Writes keys whose value is their name, with the flags 7."""
    values = {name: base64.b64encode(name.encode()).decode() for name in names(count)}
    put_many(agent, [{"Verb": "set", "Key": folder + name, "Value": each, "Flags": 7} for name, each in values.items()])


def stored(agent: AgentProcess) -> dict[str, tuple[bytes, int]]:
    """The value and flags of each key, by its name below back/."""
    entries = json_or_none(agent, "/v1/kv/back/?recurse&consistent") or []
    return {
        each["Key"].removeprefix("back/"): (base64.b64decode(each["Value"] or ""), each["Flags"]) for each in entries
    }


def prepare_import(page: Any, keys: list[str]) -> Any:
    """Returns the button that overwrites these keys, or creates them."""
    page.get_by_role("button", name="Import").click()
    dialog = page.get_by_role("dialog")
    text = json.dumps([{"key": key, "value": "aW1wb3J0ZWQ="} for key in keys]).encode()
    dialog.get_by_label("File").set_input_files({"name": "keys.json", "mimeType": "application/json", "buffer": text})
    dialog.get_by_label("Overwrite").check()
    return dialog.locator(".dialog-actions .primary")


def prepare(page: Any, change: str, count: int) -> Any:
    """Returns the button that starts a change of the open folder back/old/, which has ``count`` keys.

    A move or copy goes to back/new/. An import overwrites all keys, and creates as many in back/new/.
    """
    if change == "Import":
        return prepare_import(page, [f"back/{folder}/{name}" for name in names(count) for folder in ("old", "new")])
    page.get_by_role("button", name="Copy to" if change == "Copy" else change, exact=True).click()
    dialog = page.get_by_role("dialog")
    if change != "Delete":
        dialog.get_by_label("To the folder").fill("back/new/")
    elif count > 20:
        dialog.get_by_label("to confirm").fill("old")
    return dialog.locator(".dialog-actions").get_by_role("button", name=change)
