"""Warnings and notes of the clients for habits from other stores, and for errors that agents state in Go's terms."""

import pytest

import pyconsul
from pyconsul.client.locks import command_key
from tests.kit.memory_thread import running_local_server


@pytest.fixture
def address():
    with running_local_server() as address:
        yield address


@pytest.mark.parametrize(("prefix", "warnings"), [("/app/", 1), ("app/", 0), ("", 0)])
def test_kv_view_and_follow_warn_of_a_prefix_with_a_leading_slash(client, caplog, prefix, warnings):
    with client.kv_view(prefix):
        assert len(caplog.messages) == warnings
    assert next(client.follow(["other/", prefix])).kind in ("snapshot", "end-of-snapshot")
    assert [message.endswith("Write 'app/'") for message in caplog.messages] == [True] * 2 * warnings


@pytest.mark.parametrize("make", [pyconsul.Client, pyconsul.AsyncClient])
@pytest.mark.parametrize(
    ("variable", "argument", "warnings"),
    [("another", "", 1), ("in-the-file", "", 0), ("", "", 0), ("another", "given", 0)],
)
def test_a_token_file_that_overrides_another_token_is_warned_of_once(
    make, variable, argument, warnings, tmp_path, monkeypatch, caplog
):
    (tmp_path / "token").write_text("in-the-file\n")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", variable)
    for _ in range(2):
        make(token=argument)
    assert [message.startswith("CONSUL_HTTP_TOKEN is not used") for message in caplog.messages] == [True] * warnings
    assert "in-the-file" not in caplog.text


@pytest.mark.parametrize(
    ("arguments", "note"),
    [
        ({"port": "8080"}, "Port has a str where the agent needs an int"),
        ({"port": 80.5}, "Port has number 80.5 where the agent needs an int"),
        ({"meta": {"version": 2}}, "Meta has a number where the agent needs a str"),
        ({"check": {"Args": "true", "Interval": "1s"}}, "Args has a str where the agent needs a list"),
    ],
)
def test_the_agents_cannot_unmarshal_error_gets_a_note_that_explains_the_wrong_python_type(client, arguments, note):
    with pytest.raises(pyconsul.StatusError, match="cannot unmarshal") as raised:
        client.services.register("web", **arguments)
    assert raised.value.__notes__ == [f"Wrong type: {note}"]


def test_an_invalid_session_ttl_error_gets_a_note_with_ttl_s_and_the_valid_range(client):
    with pytest.raises(pyconsul.StatusError, match="Invalid Session TTL '5000000000'") as raised:
        client.lock("a", ttl_s=5).acquire()
    assert raised.value.__notes__[0].startswith("ttl_s is 5, but a session's TTL must be from 10s to 24h0m0s")


@pytest.mark.parametrize(
    ("prefix", "key"),
    [("a//b", "a/b/.lock"), ("jobs/./a.sh", "jobs/a.sh/.lock"), ("a/../b", "b/.lock"), (".", ".lock"), ("/", ".lock")],
)
def test_lock_command_normalizes_its_key_path_as_consul_does(prefix, key):
    assert command_key(prefix) == key
