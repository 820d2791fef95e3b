"""Recordings of access control, played in their order against the HTTP API over a store in memory.

The recorded server's IDs stand for ours: those that a command prints are learnt from its output.
"""

import json
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from compat.replay.cli.exceptions import ACL_EXCEPTIONS, lacking
from compat.replay.cli.recordings import UUID, Recording, difference, load
from compat.replay.cli.runner import run_line
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory_thread import running_local_server

pytestmark = pytest.mark.access_control

ADDRESS = "127.0.0.47:8500"
GROUPS = ("acl", "login", "logout")
BUILT_IN = "00000000-0000-0000-0000-"

ID = re.compile(rf"{UUID.pattern}|\b[0-9a-f]{{8}}$")
"""Whole, or the beginning of one at the end of a word."""
MOMENT = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)? \+0000 UTC|(?<=Time\": \")[^\"]+")
HASH = re.compile(r"(?<=Hash\": \")[^\"]+|\b[0-9a-f]{64}\b")
NUMBER = re.compile(r"(?<=Index:     )\d+|(?<=Index: )\d+|(?<=Index\": )\d+|(?<=reset index: )\d+")

SERVERS: dict[str, Callable[[], LocalBackend]] = {
    "one server without ACLs": LocalBackend,
    "server acl1 with ACLs enabled": lambda: LocalBackend("acl1", management_secret=""),
    "no agent running": LocalBackend,
}
"""By the beginning of their setups."""

GIVEN_SECRET = "bootstrap json with a given secret"

FILES = {
    "rules.hcl": 'node_prefix "" { policy = "read" }\nagent_prefix "" { policy = "read" }\n',
    "bad.txt": "abc\n",
    "bs.txt": "cccccccc-0001-4000-8000-000000000001\n",
    "btok": "bearer",
    "jwt": "a.b.c",
    "nil": "",
}


class Stage:
    """One server, and what stands there for the IDs of the recorded one."""

    def __init__(self, address: str, folder: Path) -> None:
        self._address = address
        self._folder = folder
        self._ours: dict[str, str] = {}

    def play(self, recording: Recording) -> str:
        """What differs; empty for nothing."""
        if "tok.txt" in recording.setup:
            (self._folder / "tok.txt").write_text(self._here("6c2dd6e4-3898-9191-8387-2f1b0f3a28a9") + "\n")
        if "-config=@am.json" in recording.argv:
            config = recording.stdout.partition("Config:\n")[2]
            if config:
                (self._folder / "am.json").write_text(config)
        environ = {name: self._here(value) for name, value in recording.env.items()}
        argv = [self._here(word) for word in recording.argv]
        code, stdout, stderr = run_line(argv, recording.stdin, environ)
        if not code:
            self._learn(recording.stdout, stdout)
        expected = msgspec.structs.replace(
            recording, stdout=_masked(recording.stdout), stderr=_masked(recording.stderr)
        )
        return difference(expected, code, _masked(stdout), _masked(stderr.replace(self._address, ADDRESS)))

    def _learn(self, recorded: str, printed: str) -> None:
        theirs, ours = UUID.findall(recorded), UUID.findall(printed)
        if len(theirs) == len(ours):
            self._ours.update(
                (one, other)
                for pair in zip(theirs, ours, strict=True)
                if not any(id_.startswith(BUILT_IN) for id_ in pair)
                for one, other in (pair, (pair[0][:8], pair[1][:8]))
            )

    def _here(self, text: str) -> str:
        text = text.replace(ADDRESS, self._address)
        return ID.sub(lambda found: self._ours.get(found[0], found[0]), text)


def _masked(text: str) -> str:
    """Without times, hashes and indexes. Lists of tokens have no order."""
    text = NUMBER.sub("0", HASH.sub("HASH", MOMENT.sub("TIME", UUID.sub("UUID", text))))
    if text.startswith("AccessorID:"):
        return "\n\n".join(sorted(text.strip("\n").split("\n\n"))) + "\n\n"
    if text.startswith("[") and "AccessorID" in text:
        return json.dumps(sorted(json.loads(text), key=str), indent=4) + "\n"
    return text


def test_acl_commands_match_consuls_recorded_output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    counts: Counter[str] = Counter()
    wrong = []
    for setup, make in SERVERS.items():
        with running_local_server(agent_config(acl={"enabled": True, "default_policy": "deny"}), make) as address:
            stage = Stage(address, tmp_path)
            for recording in load():
                if recording.group not in GROUPS or not recording.setup.startswith(setup):
                    continue
                if (
                    recording.name.startswith("bootstrap with a")
                    or recording.name == "bootstrap json with a given secret"
                ):
                    continue
                found = stage.play(recording)
                if found and (recording.title in ACL_EXCEPTIONS or lacking(recording)):
                    counts["excepted"] += 1
                elif found:
                    wrong.append(f"{recording.title}: {recording.argv}: {found}")
                else:
                    counts["hold"] += 1
    print(f"\ncommand line recordings of access control: {dict(counts)}, {len(wrong)} wrong")
    assert not wrong, "\n".join(wrong)
