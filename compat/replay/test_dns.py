"""Asks agents the DNS questions that were recorded with Consul 1.16.1."""

import json
from contextlib import nullcontext
from pathlib import Path

import pytest

from compat.replay.dns_player import AGENTS, ENTRIES, Player, outside_server
from tests.kit.processes import AgentProcess, whole_cluster

BETTER = ("reverse: unknown",)
"""Answers that differ on purpose: docs/compatibility.md."""


def play_all(name: str, agent: AgentProcess, server: AgentProcess) -> None:
    """Fails if any answer differs."""
    chosen = [entry for entry in ENTRIES if entry.get("agent", "default") == name and entry["name"] not in BETTER]
    differing = {entry["name"]: why for entry in chosen if (why := Player(entry, agent, server).play())}
    print(f"{len(chosen) - len(differing)} of {len(chosen)} DNS questions hold")
    assert not differing, "\n".join(f"{entry}: {why}" for entry, why in differing.items())


@pytest.mark.parametrize("name", [pytest.param("acl", marks=pytest.mark.access_control), "options", "recursor"])
def test_dns_responses_with_acls_custom_options_or_a_recursor_match_consuls_recordings(
    name: str, tmp_path: Path
) -> None:
    config = {key: value for key, value in AGENTS[name].items() if key != "node_name"}
    with outside_server() if name == "recursor" else nullcontext() as recursor:
        if recursor is not None:
            config["recursors"] = [recursor]
        (tmp_path / "dns.json").write_text(json.dumps(config))
        token = config.get("acl", {}).get("tokens", {}).get("initial_management", "")
        with whole_cluster(tmp_path, 1, ["-config-file", str(tmp_path / "dns.json")], token) as cluster:
            play_all(name, cluster.agents[0], cluster.agents[0])


def test_dns_responses_of_a_server_and_a_client_agent_match_consuls_recordings(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster:
        server = cluster.agents[0]
        play_all("default", server, server)
        client = cluster.start_client(2)
        play_all("default", client, server)
