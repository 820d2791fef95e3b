"""Watches of configuration files in real agents: a server and a client agent, a reload, and the end."""

import json
from pathlib import Path
from typing import Any

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, sees, wait_for

ACL = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT, "default": MANAGEMENT}}


def write(agent: AgentProcess, *keys: str) -> None:
    """Watches whose handlers write to files beside the agent's log."""

    def handler(name: str) -> list[str]:
        return ["/bin/sh", "-c", f"cat >> {agent.folder}/{agent.name}-{name}"]

    watches: list[dict[str, Any]] = [{"type": "key", "key": key, "args": handler(key)} for key in keys]
    path = agent.folder / f"{agent.name}.json"
    path.write_text(json.dumps({"acl": ACL, "watches": watches}))
    if str(path) not in agent.arguments:
        agent.arguments += ["-config-file", str(path)]


def values(agent: AgentProcess, key: str) -> list[Any]:
    """What the handler got."""
    path = agent.folder / f"{agent.name}-{key}"
    found = [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
    return [entry and entry["Value"] for entry in found]


def test_configured_watches_run_on_a_server_and_a_client_agent(tmp_path: Path) -> None:
    """They ask with their default token."""
    with Cluster(tmp_path, 1, token=MANAGEMENT) as cluster:
        server = cluster.agents[0]
        write(server, "a")
        cluster.start()
        client = cluster.new_client(2)
        write(client)
        client.start()
        wait_for("the client agent knows the server", lambda: sees(client, {server.name}))
        write(client, "a")
        assert client.request("PUT", "/v1/agent/reload").status == 200
        wait_for("the first runs", lambda: values(server, "a") == values(client, "a") == [None])
        server.kv_put("a", b"1")
        wait_for("the change", lambda: values(server, "a") == values(client, "a") == [None, "MQ=="])
        write(client, "b")
        assert client.request("PUT", "/v1/agent/reload").status == 200
        wait_for("the new watch", lambda: values(client, "b") == [None])
        server.kv_put("a", b"2")
        wait_for("the change", lambda: len(values(server, "a")) == 3)
        assert len(values(client, "a")) == 2
        server.kv_put("b", bytes(480_000))  # its response reaches the client agent in several chunks
        wait_for("the large value", lambda: values(client, "b") == [None, "A" * 640_000])
    cluster.assert_no_tracebacks()


def test_running_watch_handlers_survive_reloads_and_agent_shutdown(tmp_path: Path) -> None:
    """One is at work and has not read its input. The other has left a program in the background."""
    pause = f"until test -e {tmp_path}/go; do sleep 0.05; done"
    scripts = {
        "working": f"echo >> {tmp_path}/began; {pause}; cat >> {tmp_path}/working",
        "background": f"(echo >> {tmp_path}/began; {pause}; echo null >> {tmp_path}/background) &",
    }
    watches = [{"type": "key", "key": key, "args": ["/bin/sh", "-c", script]} for key, script in scripts.items()]
    config, began = tmp_path / "watches.json", tmp_path / "began"
    config.write_text(json.dumps({"watches": watches}))
    try:
        with Cluster(tmp_path, 1) as cluster:
            agent = cluster.agents[0]
            agent.arguments += ["-config-file", str(config)]
            cluster.start()
            wait_for("the handlers run", lambda: began.exists() and began.read_text() == "\n\n")
            assert agent.request("PUT", "/v1/agent/reload").status == 200
            config.write_text(json.dumps({"watches": watches[1:]}))
            assert agent.request("PUT", "/v1/agent/reload").status == 200
            agent.terminate()
    finally:
        (tmp_path / "go").touch()
    for path in (tmp_path / name for name in scripts):
        wait_for(f"{path.name} ends", lambda path=path: path.exists() and path.read_text() == "null\n")
    assert began.read_text() == "\n\n"
    cluster.assert_no_tracebacks()
