"""Recordings of one server ``s1``, played in their order against the HTTP API over a store in memory."""

import re
import shutil
from collections import Counter
from pathlib import Path

import pytest

from compat.replay.cli.exceptions import NOT_ALONE, ONE_SERVER, ONE_SERVER_EXCEPTIONS, ONE_SERVER_GROUPS, lacking
from compat.replay.cli.files import write_files
from compat.replay.cli.recordings import UUID, Recording, difference, load
from compat.replay.cli.runner import run_line
from compat.replay.cli.server import RECORDED_ADDRESS, Direct, running_server

FOO_AGAIN = ("kv get: leading slash is stripped", "http options: -http-addr host:port")
"""Before these, somebody wrote bar to foo again."""


UNKNOWN_SESSION = "11111111-2222-3333-4444-555555555555"


class Stage:
    """What the recordings refer to: sessions and indexes of the recorded server, and ours in their place."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.direct = Direct(address)
        self._sessions: dict[str, str] = {UNKNOWN_SESSION: UNKNOWN_SESSION}

    def here(self, text: str) -> str:
        """Recorded words with our address and sessions."""
        text = text.replace(RECORDED_ADDRESS, self.address)
        return UUID.sub(lambda found: self._session(found.group()), text)

    def end_sessions(self) -> None:
        for session in self._sessions.values():
            if session != UNKNOWN_SESSION:
                self.direct.end_session(session)
        self._sessions = {UNKNOWN_SESSION: UNKNOWN_SESSION}

    def _session(self, recorded: str) -> str:
        if recorded not in self._sessions:
            self._sessions[recorded] = self.direct.new_session()
        return self._sessions[recorded]

    def argv(self, recording: Recording) -> list[str]:
        argv = [self.here(word) for word in recording.argv]
        key = next((word for word in argv[2:] if not word.startswith("-")), "")
        if recording.name == "cas with the right index":
            return [re.sub(r"(?<=-modify-index=)\d+", str(self.direct.modify_index(key)), word) for word in argv]
        return argv

    def there(self, text: str) -> str:
        return text.replace(self.address, RECORDED_ADDRESS)

    def prepare(self, recording: Recording) -> None:
        """What happened on the recorded server between two recordings."""
        if recording.title in FOO_AGAIN:
            self.direct.put("foo", b"bar")
        if recording.title == "kv put: -base64 from stdin with newline":
            self.direct.put("b64bad", b"")  # Consul has written what it could decode
        if recording.title == "kv get: simple":
            self.direct.delete("bigok")
        if recording.title == "kv get: after the restore":
            self.direct.delete("app/")
            self.direct.put("app/a", b"1")
            self.direct.put("app/b/c", b"2")
        if recording.group in ("lock", "watch"):
            self.end_sessions()
        if recording.title == "watch: event":
            self.direct.fire("deploy", b"v1")
        if "app/a=1 app/b=2" in recording.setup:
            for key, value in (
                ("app/a", "1"),
                ("app/b", "2"),
                ("app/sub/c", "3"),
                ("app/sub/deep/d", "4"),
                ("apple", "5"),
            ):
                if key not in self.direct.all_keys():
                    self.direct.put(key, value.encode())
        if "00 ff fe 01" in recording.setup:
            self.direct.put("bin", b"\x00\xff\xfe\x01")
        if recording.group == "watch" and "w/a" not in self.direct.all_keys():
            self.direct.put("w/a", b"1")
            self.direct.put("w/b", b"2")


def in_words_of_dash(stderr: str) -> str:
    """In the recordings, ``/bin/sh`` is dash. On macOS it is bash, which has another text for a missing program."""
    return re.sub(r"(?m)^/bin/sh: (?:line 1: )?(\S+): command not found$", r"/bin/sh: 1: \1: not found", stderr)


def test_commands_against_an_in_memory_server_match_consuls_recorded_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path)
    counts: Counter[str] = Counter()
    wrong = []
    with running_server() as address:
        stage = Stage(address)
        for recording in load():
            if not recording.setup.startswith(ONE_SERVER) or recording.group not in ONE_SERVER_GROUPS:
                continue
            if NOT_ALONE.search(recording.setup):
                counts["need company"] += 1
                continue
            if "curl " in " ".join(recording.argv) and not shutil.which("curl"):
                counts["need curl, which is not here"] += 1
                continue
            stage.prepare(recording)
            environ = {name: stage.here(value) for name, value in recording.env.items()}
            code, stdout, stderr = run_line(stage.argv(recording), recording.stdin, environ)
            found = difference(recording, code, stage.there(stdout), in_words_of_dash(stage.there(stderr)))
            if found and (recording.title in ONE_SERVER_EXCEPTIONS or lacking(recording)):
                counts["excepted"] += 1
            elif found:
                wrong.append(f"{recording.title}: {recording.argv}: {found}")
            else:
                counts["hold"] += 1
        stage.direct.close()
    print(f"\ncommand line recordings with one server: {dict(counts)}, {len(wrong)} wrong")
    assert not wrong, "\n".join(wrong)
