"""The process of a lookup, and ``exec=``."""

import asyncio
import os
import socket
import sys
from contextlib import aclosing
from pathlib import Path

import pytest

from pyconsul.agent.auto_join import exec as command
from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.agent.auto_join.lookup import lookups
from pyconsul.config.build import load
from pyconsul.errors import ConfigError
from pyconsul.testing.config import agent_config

ADDRESSES = ["10.0.0.1", "10.0.0.1:9301", "::1", "[::1]", "[fe80::1%3]:9301", "a.example.", "a:9301", "localhost"]


async def look_up(entry, timeout_seconds):
    async with aclosing(lookups(entry, timeout_seconds)) as results:
        result = await anext(results)
    if isinstance(result, DiscoveryError):
        raise result
    return result


@pytest.fixture
def hosts(monkeypatch):
    def getaddrinfo(name, port):
        if name not in ("localhost", "app_consul_1", "0"):
            raise socket.gaierror
        return [name]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def test_a_bare_host_name_in_exec_output_is_kept_only_if_it_resolves(hosts):
    assert command.addresses("echo s3cr3t app_consul_1 ::1") == ["app_consul_1", "::1"]


@pytest.mark.parametrize("line", ["'echo ::1'", '"echo ::1"', "\"sh -c 'echo ::1'\"", "'./my servers'"])
def test_a_command_may_be_quoted_as_a_whole(line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("my servers").write_text("#!/bin/sh\necho ::1")
    Path("my servers").chmod(0o700)
    assert command.addresses(line) == ["::1"]


def test_docker_and_kubectl_templates_in_an_exec_entry_are_not_expanded():
    entries = ("exec=docker inspect -f '{{.Name}}' a", "exec=kubectl -o go-template='{{range .items}}{{.a}} {{end}}'")
    assert agent_config(retry_join=list(entries)).join.retry == entries


def test_exec_output_may_hold_ips_and_host_names_with_or_without_ports(hosts):
    assert command.addresses(f"printf '%s\\n\\t' {' '.join(ADDRESSES)}") == ADDRESSES


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("exec=", "the command is empty"),
        ("exec=echo 'a", "unbalanced quotes"),
        ("exec=/nowhere s3cr3t", "fork/exec /nowhere: no such file or directory"),
        ("exec=TOKEN=s3cr3t find", "fork/exec hidden: no such file or directory"),
        ("exec=sh -c 'echo s3cr3t >&2; exit 3'", "sh: exit status 3. Run it by hand to see its messages"),
        ("exec=echo s3cr3t 0", "no word that echo printed is an address or the name of a known host"),
        ("exec=echo ::1 ; echo ::2", "word 2 that echo printed is not an address"),
        ("exec=yes ::1", "yes printed more than 262144 bytes"),
    ],
)
def test_command_errors_name_the_cause_and_no_secret(hosts, entry, error):
    with pytest.raises(DiscoveryError) as caught:
        command.addresses(entry.removeprefix("exec="))
    assert str(caught.value) == error


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("provider=azure a=b", "discover: unknown provider azure: .*aws, gce, k8s.*exec=COMMAND"),
        ("provider=exec", "discover: unknown provider exec"),
        ('provider=""', "discover: no provider"),
        ("provider=aws region", "discover: region: missing '='"),
    ],
)
async def test_an_invalid_entry_is_refused_before_any_lookup(entry, error):
    with pytest.raises(DiscoveryError, match=error):
        await look_up(entry, 60)


def test_expanding_an_address_template_does_not_split_a_join_entry_at_spaces():
    own = '{{ GetAllInterfaces | include "network" "127.0.0.0/8" | limit 1 | attr "address" }}'
    config = agent_config(retry_join=[f"provider=aws tag_value={own} b=c", f"exec=find {own}"])
    assert config.join.retry == ("provider=aws tag_value=127.0.0.1 b=c", "exec=find 127.0.0.1")


@pytest.mark.slow
async def test_a_lookup_process_adds_no_locale_variable_and_has_no_secret_in_its_arguments(tmp_path, monkeypatch):
    for name in ("LANG", "LC_ALL", "LC_CTYPE"):
        monkeypatch.delenv(name, raising=False)
    script = f"echo noise >&2; echo $LC_CTYPE ::1 ::1; cat /proc/$PPID/cmdline > {tmp_path}/arguments"
    assert await look_up(f"exec=sh -c '{script}' s3cr3t", 60) == ["::1"]
    arguments = (tmp_path / "arguments").read_text()
    assert arguments.startswith(sys.executable) and "s3cr3t" not in arguments


@pytest.mark.slow
async def test_the_error_of_a_provider_reaches_the_agent():
    with pytest.raises(DiscoveryError, match=r"^discover-gce: the entry has no project_name, .* status 404$"):
        await look_up("provider=gce", 60)


@pytest.mark.slow
async def test_a_lookup_times_out():
    with pytest.raises(DiscoveryError, match="discover-exec: no result within 10ms"):
        await look_up("exec=sleep 600", 0.01)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "error", "processes"),
    [
        ("exit 3", "exit status 3", 1),
        ("sleep 600", "no result within 3s", 1),
        ("kill -9 $PPID", "ended without a result: signal: killed", 1),
        ("kill -9 $process", "ended without a result: signal: killed", 2),
    ],
)
async def test_lookups_share_a_process_until_it_dies(tmp_path, fault, error, processes):
    script = tmp_path / "find"
    prelude = f"process=$(cut -d' ' -f4 /proc/$PPID/stat); echo $process >> {tmp_path}/processes\n"
    async with aclosing(lookups(f"exec=sh {script}", 3)) as results:
        script.write_text(prelude + fault)
        assert error in str(await anext(results))
        script.write_text(prelude + "seq -f '10.0.0.1:%g' 9000")  # more than a pipe holds
        assert len(await anext(results)) == 9000
    used = set((tmp_path / "processes").read_text().split())
    assert len(used) == processes and not any(Path("/proc", each).exists() for each in used)


@pytest.mark.slow
@pytest.mark.parametrize("cancelled", [True, False])
async def test_a_lookup_leaves_no_process_behind(tmp_path: Path, cancelled: bool):
    os.mkfifo(fifo := tmp_path / "held")
    task = asyncio.ensure_future(look_up(f"exec=sh -c 'exec 3>{fifo}; sleep 600 >&3 {'' if cancelled else '&'}'", 60))
    with await asyncio.to_thread(fifo.open) as held:
        if cancelled:
            task.cancel()
        await asyncio.wait([task])
        assert await asyncio.to_thread(held.read) == ""  # its last writer is gone
    assert task.cancelled() if cancelled else task.result() == []


@pytest.mark.parametrize("entry", ["provider=aws token=s3cr3t", "exec=find s3cr3t"])
def test_an_unquoted_entry_is_refused_without_showing_its_secrets(entry):
    with pytest.raises(ConfigError) as caught:
        load(["-dev", "-retry-join", *entry.split()])
    assert str(caught.value) == "Unexpected extra arguments: [hidden]. Put the whole value of -retry-join in quotes"
