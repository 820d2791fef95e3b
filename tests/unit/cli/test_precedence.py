"""Flags win over the variables that stand for them."""

from pathlib import Path

import pytest

from pyconsul.client.client import settings_of
from pyconsul.client.http.environment import resolve
from pyconsul_cli.certificates import create_ca

SOURCES = ["-token-file", "-token", "CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_TOKEN"]


@pytest.fixture
def tokens(tmp_path, monkeypatch):
    """Each source gives its own name as the token, directly or as the name of a file that holds it."""
    monkeypatch.chdir(tmp_path)
    for source in SOURCES:
        Path(source).write_text(f"{source}\n")


def given(sources):
    flags = [f"{source}={source}" for source in sources if source.startswith("-")]
    return flags, {source: source for source in sources if not source.startswith("-")}


@pytest.mark.access_control
@pytest.mark.parametrize("first", range(len(SOURCES)))
@pytest.mark.parametrize("command", [("kv", "get", "-keys"), ("watch", "-type=nodes")])
def test_the_token_source_with_the_highest_precedence_is_used(run, agent, tokens, command, first):
    agent.says("GET /v1/status/leader", "a")
    agent.says("GET /v1/catalog/nodes", [])
    flags, environ = given(SOURCES[first:])
    assert run(*command, *flags, environ=agent.environ | environ)[0] == 0
    assert {headers["x-consul-token"] for headers in agent.headers} == {SOURCES[first]}


@pytest.mark.access_control
@pytest.mark.parametrize("first", range(len(SOURCES)))
def test_acl_not_found_hint_names_the_flag_or_variable_that_supplied_the_token(at_terminal, agent, tokens, first):
    agent.says("GET /v1/kv/a", b"ACL not found", 403)
    flags, environ = given(SOURCES[first:])
    shown = at_terminal("kv", "get", *flags, "a", environ=agent.environ | environ)[1]
    assert f"does not know the token in {SOURCES[first]}." in shown
    assert ("CONSUL_HTTP_TOKEN is not used" in shown) is (SOURCES[first] == "CONSUL_HTTP_TOKEN_FILE")


@pytest.mark.access_control
def test_token_file_is_not_opened_if_an_explicit_token_overrides_it(monkeypatch):
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", "/nosuch/x")
    assert settings_of("", "mine").token == "mine"


def test_ca_path_flag_overrides_the_consul_cacert_variable(tmp_path):
    (tmp_path / "ca.pem").write_bytes(create_ca(1, "consul", "", "", []).certificate_pem)
    settings = resolve({"CONSUL_CACERT": "/nosuch/x"}, {"ca-path": str(tmp_path)})
    assert len(settings.tls_context.get_ca_certs()) == 1
