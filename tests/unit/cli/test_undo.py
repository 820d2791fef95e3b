"""``kv undo`` says what it has not undone, and how to finish the job."""

import shlex

import pytest

import pyconsul
from pyconsul.client.http.error_texts import LOST_TO_HISTORY
from pyconsul.client.http.errors import RequestError, StatusError
from pyconsul.client.txn import delete, put
from pyconsul.model import undo_batches
from pyconsul.model.history import DAMAGED, DROPPED, EXCLUDED, Gap
from pyconsul.state.history.pages import VALUE_MAX
from pyconsul.state.history.reader import _reason
from pyconsul_cli.agent_client import AgentClient
from pyconsul_cli.keys.earlier_writes import EarlierWrites, earlier_writes


@pytest.fixture
def client(environ):
    with pyconsul.Client(environ["CONSUL_HTTP_ADDR"]) as client:
        yield client


@pytest.fixture
def kv(run, environ):
    return lambda *words: run("kv", *words, environ=environ)


def offered(text):
    """The words after ``kv`` of the command at the end of the text."""
    return shlex.split(text.rpartition("pyconsul kv ")[2])


def test_the_undo_of_the_last_of_several_writes_offers_to_undo_all_before_it_asks_and_in_its_last_line(kv, client):
    client.kv["other"] = "1"
    for name in "abc":
        client.kv[f"app/{name}"] = "1"
    code, _, before_asking = kv("undo", "app/")
    assert code == 1 and before_asking.startswith("This undoes only the last write. The same author changed further")
    code, stdout, stderr = kv("undo", "-yes", "app/")
    last_line = stdout.splitlines()[-1]
    assert code == 0 and last_line.startswith("Undid only the last write. Keys brought back: 0. Keys deleted: 1.")
    assert "Success" not in stdout and "in 2 writes just before it" in last_line
    assert offered(last_line) == offered(stderr)
    assert kv(*offered(last_line), "-yes")[1].endswith("Success! Keys brought back: 0. Keys deleted: 2\n")
    assert client.kv.keys() == ["other"]


def test_earlier_writes_of_the_same_keys_are_not_mentioned(kv, client):
    client.transaction([put("app/a", "1"), put("app/b", "1")])
    client.transaction([delete("app/a"), delete("app/b")])
    assert kv("undo", "-yes", "app/") == (0, "restore  app/a\nrestore  app/b\nSuccess! Keys brought back: 2\n", "")


def test_a_folder_is_undone_with_a_warning_if_its_history_is_refused(kv, client, monkeypatch):
    def get(self, path, *more, real=AgentClient.get):
        if path.startswith("/v1/history/"):
            raise StatusError(403, b"blocked")
        return real(self, path, *more)

    client.kv["app/a"] = "1"
    client.kv.delete_all("app/")
    monkeypatch.setattr(AgentClient, "get", get)
    code, _, stderr = kv("undo", "-yes", "app/")
    assert (code, client.kv["app/a"]) == (0, b"1")
    assert stderr.startswith("Warning: this undoes only the last write") and "blocked" in stderr


class History:
    """Answers with writes of one key each, given as pairs of seconds and author. The last has the index 100."""

    def __init__(self, writes):
        self._changes = [
            {"Key": f"k{age}", "Index": 100 - age, "Time": f"2027-01-01T00:{at // 60:02}:{at % 60:02}Z", "By": author}
            for age, (at, author) in enumerate(reversed(writes))
        ]

    def get(self, path, query):
        self._page = [each for each in self._changes if each["Index"] < int(dict(query)["before"])]
        return self

    def json_object(self):
        return {"Changes": self._page[:3], "Next": "more" if self._page[3:] else ""}


@pytest.mark.parametrize(
    ("writes", "found"),
    [
        ([(0, "a"), (11, "a")], None),
        ([(0, "b"), (1, "a")], None),
        ([(0, "a"), (20, "a"), (29, "a"), (30, "b"), (38, "a")], EarlierWrites(2, 96, False)),
        ([(0, "a"), (8, "b"), (16, "a")], None),
        ([(second, "a") for second in range(0, 200, 10)], EarlierWrites(6, 93, True)),
    ],
    ids=["after a pause", "another author", "back to a pause", "another author in the pause", "without an end"],
)
def test_earlier_writes_are_those_of_the_same_author_without_a_pause(writes, found):
    assert earlier_writes(History(writes), "", {"To": 99, "Changes": [{"Key": "k0"}], "Left": []}) == found


def test_an_undo_that_lacks_a_value_is_not_called_a_success(kv, client):
    client.transaction([put("app/a", "1"), put("app/large", "x" * (VALUE_MAX + 1))])
    client.kv.delete_all("app/")
    code, stdout, _ = kv("undo", "-yes", "app/")
    last_line = "Undid only a part. Keys brought back: 1. Keys or folders left as they are: 1"
    assert (code, stdout.splitlines()[-1]) == (1, last_line)


def test_an_undo_that_leaves_only_a_lock_is_a_success(kv, client):
    client.kv["app/a"] = "1"
    with client.lock("app/leader"):
        code, stdout, stderr = kv("undo", "-yes", "app/")
    assert code == 0 and "Success!" in stdout and "Left as it is: app/leader" in stderr


@pytest.mark.parametrize(("cause", "is_lost"), [(DROPPED, True), (DAMAGED, True), (EXCLUDED, False)])
def test_the_command_tells_a_lost_history_from_an_excluded_one_by_the_servers_text(cause, is_lost):
    assert LOST_TO_HISTORY.matches(_reason(Gap(b"app/", 7, 0, cause))) == is_lost


@pytest.mark.parametrize(
    ("failure", "bytes_max", "is_unfinished"),
    [
        (RequestError("lost", sent=True), 100, True),
        (KeyboardInterrupt(), 100, True),
        (StatusError(409, b"somebody was faster"), 1, True),
        (StatusError(409, b"somebody was faster"), 100, False),
    ],
    ids=["no response", "interrupted", "refused after a first write", "only write refused"],
)
def test_a_failed_undo_that_may_have_written_prints_the_command_that_finishes_it(
    kv, client, monkeypatch, failure, bytes_max, is_unfinished
):
    def fail(*_):
        client.kv["app/a"] = "1"
        raise failure

    client.transaction([put("app/a", "1"), put("app/b", "2")])
    client.kv.delete_all("app/")
    monkeypatch.setattr(undo_batches, "BYTES_MAX", bytes_max)
    with monkeypatch.context() as broken:
        broken.setattr(AgentClient, "put", fail)
        code, _, stderr = kv("undo", "-yes", "app/")
    assert code != 0 and ("Did not undo" in stderr) != is_unfinished
    if is_unfinished:
        assert kv(*offered(stderr), "-yes")[0] == 0 and client.kv.keys() == ["app/a", "app/b"]


def test_an_undo_in_several_writes_prints_its_own_undo(kv, client, monkeypatch):
    monkeypatch.setattr(undo_batches, "KEYS_MAX", 2)
    client.transaction([put(f"app/{number}", "1") for number in range(5)])
    client.kv.delete_all("app/")
    stderr = kv("undo", "-yes", "app/")[2]
    assert len(client.kv.keys()) == 5 and kv(*offered(stderr), "-yes")[0] == 0 and client.kv.keys() == []
