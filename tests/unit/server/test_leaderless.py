"""Why there is no leader, as a table of situations."""

import msgspec
import pytest

from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.health.leaderless import (
    FORMER_ID,
    JOIN,
    LOCAL,
    LOST,
    NOT_JOINED,
    OUTDATED,
    SILENT,
    UNREACHED,
    explain,
)
from pyconsul.server.tags import ServerInfo, parse_server, server_tags

HERE = "10.0.0.97"


def server(name: str, expect: int = 3, status: int = ALIVE, bootstrap: bool = False) -> ServerInfo:
    tags = server_tags(f"id-{name}", "dc1", 8300, bootstrap, expect, None)
    info = parse_server(name, f"10.0.0.{ord(name)}", status, tags)
    assert info is not None
    return info


def reinstalled(name: str) -> ServerInfo:
    return msgspec.structs.replace(server(name), id="another")


def cluster(names: str) -> Configuration:
    return Configuration(tuple(Server(f"id-{name}", f"10.0.0.{ord(name)}:8300", True) for name in names))


NEW = Configuration()
IDS = f"{FORMER_ID}: pyconsul operator raft list-peers -stale"
NO_VOTE = "than Raft knows, and so no vote."


@pytest.mark.parametrize(
    ("configuration", "servers", "expect", "text"),
    [
        (
            cluster("abc"),
            [server("a"), server("b", status=FAILED)],
            0,
            f"1 of 3 servers is alive, 2 are needed. Start 1 of these again: 10.0.0.98, 10.0.0.99. {LOST}",
        ),
        (
            cluster("ab"),
            [server("a")],
            0,
            f"1 of 2 servers is alive, 2 are needed. Start 10.0.0.98 again. {NOT_JOINED}{LOST}",
        ),
        (
            cluster("a"),
            [reinstalled("a")],
            0,
            f"0 of 1 server are alive. The server at 10.0.0.97 has another node ID {NO_VOTE} {IDS}",
        ),
        (
            cluster("abc"),
            [server("a"), server("b", status=FAILED), reinstalled("b"), reinstalled("c")],
            0,
            (
                "1 of 3 servers is alive, 2 are needed. The servers at 10.0.0.98, 10.0.0.99 have other node IDs "
                f"{NO_VOTE} {IDS}"
            ),
        ),
        (
            cluster("abc"),
            [server("a"), reinstalled("b")],
            0,
            (
                f"1 of 3 servers is alive, 2 are needed. The server at 10.0.0.98 has another node ID {NO_VOTE} "
                f"Start 10.0.0.99 again. {LOST}"
            ),
        ),
        (
            cluster("abc"),
            [server("a"), server("b")],
            0,
            f"2 of 3 servers are alive, and none of them leads yet. {OUTDATED.format('10.0.0.99')}",
        ),
        (
            cluster("ab"),
            [server("a"), server("b")],
            0,
            f"2 of 2 servers are alive, and none of them leads yet. {UNREACHED}",
        ),
        (
            NEW,
            [server("a")],
            3,
            "The cluster waits for 2 more servers. Run this on each of them: pyconsul join 10.0.0.97",
        ),
        (
            NEW,
            [server("a"), server("b")],
            3,
            "The cluster waits for 1 more server. Run this on each of them: pyconsul join 10.0.0.97",
        ),
        (
            NEW,
            [server("a"), server("b", expect=2)],
            3,
            (
                "The servers were started with different -bootstrap-expect: 3 at 10.0.0.97, 2 at 10.0.0.98. "
                "Start all with the same number."
            ),
        ),
        (
            NEW,
            [server("a"), server("b", expect=0, bootstrap=True)],
            3,
            (
                "The server at 10.0.0.98 has -bootstrap, others have -bootstrap-expect. "
                "Start all with the same -bootstrap-expect, and none with -bootstrap."
            ),
        ),
        (
            NEW,
            [server("a"), server("b"), server("c")],
            3,
            f"All expected servers are there, and begin to elect a leader. {UNREACHED}",
        ),
        (
            NEW,
            [server("a", expect=0), server("b", expect=0)],
            0,
            (
                "The server at 10.0.0.97 waits until the others take it into their cluster, which has no leader. "
                "If they all say this, run pyconsul join here with the address of a server that has a cluster. Only "
                'if no server has data, start them with -bootstrap-expect ("Restore into a new cluster" in '
                "docs/operate/backups.md). Otherwise, ask one of them for the reason: "
                "pyconsul doctor"
            ),
        ),
        (
            NEW,
            [server("a", expect=0)],
            0,
            (
                "The server at 10.0.0.97 belongs to no cluster. Start it with -bootstrap if it is the first one, or "
                "let it join the others: pyconsul join ADDRESS"
            ),
        ),
    ],
)
def test_each_cause_of_a_missing_leader_is_explained(
    configuration: Configuration, servers: list[ServerInfo], expect: int, text: str
) -> None:
    assert str(explain(configuration, servers, expect, HERE)) == text


def test_a_duplicate_node_name_is_given_as_the_cause_of_a_missing_server() -> None:
    found = explain(NEW, [server("a"), server("b")], 3, HERE, [("10.0.0.98:8301", "10.0.0.99:8301")])
    assert str(found) == (
        "The agents at 10.0.0.98:8301 and 10.0.0.99:8301 have the same node name, so one of them is left out. "
        "Start one of them with another -node."
    )


@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.0.1:8311", "[::1]:8311", "::1"])
def test_a_server_that_other_machines_cannot_join_says_so(address: str) -> None:
    told = explain(NEW, [server("a")], 3, address)
    assert (told.remedy, told.command) == (f"{LOCAL.format(address)} {JOIN}", f"pyconsul join {address}")


def test_servers_that_do_not_respond_are_named_before_gossip_declares_them_failed() -> None:
    servers = [server(name) for name in "abc"]
    assert str(explain(cluster("abc"), servers, 0, HERE, silent=["id-b", "id-c"])) == (
        "1 of 3 servers takes part in the election, 2 are needed. "
        f"There is no response from 10.0.0.98, 10.0.0.99. {SILENT}"
    )
    assert "none of them leads yet" in str(explain(cluster("abc"), servers, 0, HERE, silent=["id-b"]))


def test_a_server_that_has_not_said_whether_it_has_a_cluster_is_named_with_its_port() -> None:
    found = explain(NEW, [server(name) for name in "abc"], 3, HERE, unconfirmed=[server("b")])
    assert "There is no response from b at 10.0.0.98:8300" in str(found)


def test_a_failed_server_is_explained_as_missing_or_if_in_bootstrap_mode_as_needing_force_leave() -> None:
    assert "waits for 1 more" in str(explain(NEW, [server("a"), server("b"), server("c", 5, FAILED)], 3, HERE))
    founder = server("c", 0, FAILED, bootstrap=True)
    assert str(explain(NEW, [server("a"), founder], 3, HERE)).endswith("pyconsul force-leave c")


@pytest.mark.parametrize("names", ["a", "ab"])
def test_an_empty_server_that_has_stored_a_term_says_why_bootstrap_alone_would_not_help(names: str) -> None:
    found = explain(NEW, [server(name) for name in names], 0, HERE, knows_of_cluster=True)
    assert "founds no new one unless its raft folder is moved away" in str(found)
