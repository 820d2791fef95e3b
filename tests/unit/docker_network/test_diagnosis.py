"""The containers that ``docker-network status`` names."""

import msgspec
import pytest

from pyconsul.docker_network.diagnosis import diagnose
from pyconsul.docker_network.overlay.records import ContainerEndpoint, Endpoints, Host, Network, Networks
from pyconsul.docker_network.overlay.view import ENDPOINTS, HOSTS, NETWORKS, View
from pyconsul.docker_network.report import Report
from pyconsul.model.kv import KVEntry

VALUES = {
    NETWORKS: Networks([Network(1, "10.77.0.0/24", "10.77.0.1", "docker1", name="prod")]),
    f"{ENDPOINTS}1": Endpoints(
        by_address={
            "10.77.0.2": ContainerEndpoint("docker1", "plain", ["plain", "local"]),
            "10.77.0.3": ContainerEndpoint("docker2", "db", ["db", "web"]),
        }
    ),
}
IDS = {"prod": "new"}
VIEW = View(KVEntry(key.encode(), msgspec.json.encode(value), 0, 1, 1) for key, value in VALUES.items())


def container(name, endpoint=None, error=None, restart="no", **host_config):
    return {
        "Id": name,
        "Name": f"/{name}",
        "State": {"Running": error is None, "Error": error or ""},
        "ResolvConfPath": "",
        "HostConfig": {"RestartPolicy": {"Name": restart}, "NetworkMode": "prod", **host_config},
        "NetworkSettings": {"Networks": {"prod": endpoint or {}}},
    }


def test_containers_without_dns_or_network_problems_are_not_reported():
    containers = [
        container("plain", {"Aliases": ["local"]}, Dns=[], DnsOptions=["ndots:0"]),
        container(
            "twin", {"Aliases": ["local"], "Links": ["plain:other", "db:db"]}, Dns=["169.254.53.53", "192.0.2.1"]
        ),
        container("stopped", error="", Dns=["192.0.2.1"]),
        container("broken", error="exec: no such file", restart="always"),
    ]
    assert diagnose(containers, VIEW, IDS) == Report()


def test_containers_with_settings_that_limit_dns_lookups_are_listed_in_notes(tmp_path):
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.11\noptions rotate ndots:2\n")
    containers = [
        container("own-dns", Dns=["192.0.2.1"]),
        container("dots") | {"ResolvConfPath": str(tmp_path / "resolv.conf")},
        container("linked", {"Links": ["db:other"]}),
        container("replica", {"Aliases": ["Web"]}),
    ]
    report = diagnose(containers, VIEW, IDS)
    assert [note.rpartition(": ")[2] for note in report.notes] == ["own-dns", "dots", "linked", "replica"]
    assert not report.problems


@pytest.mark.parametrize(
    ("shop_api", "priority", "is_hidden"), [("remote", 0, True), ("remote", 1, False), ("wiki-api", 0, False)]
)
def test_local_container_shadowing_a_remote_name_in_a_preferred_network_is_reported(shop_api, priority, is_hidden):
    def endpoints(holder):
        return Endpoints(by_address={"10.77.0.2": ContainerEndpoint("docker1", holder, ["api"])})

    values = {
        NETWORKS: Networks([Network(vni, "", "", "", name=name) for vni, name in enumerate(("shop", "traefik"))]),
        f"{ENDPOINTS}0": endpoints(shop_api),
        f"{ENDPOINTS}1": endpoints("wiki-api"),
        f"{HOSTS}docker1": Host("192.0.2.1"),
    }
    view = View(KVEntry(key.encode(), msgspec.json.encode(one), 0, 1, 1, 0, "alive") for key, one in values.items())
    web = container("web") | {"NetworkSettings": {"Networks": {"traefik": {"GwPriority": priority}, "shop": {}}}}
    problem = (
        "In web, the name api leads to a local container of traefik, although shop comes first and has it on another "
        "host. Use api.shop, or give one of them another name"
    )
    assert diagnose([web, container("wiki-api")], view, IDS).problems == [problem] * is_hidden


def test_failed_container_start_is_a_problem_with_a_restart_policy_and_otherwise_a_note():
    refusal = "IpamDriver.RequestAddress: no leader"
    report = diagnose([container("db", error=refusal, restart="always"), container("once", error=refusal)], VIEW, IDS)
    assert report.problems == [
        f"The container db could not start ({refusal})",
        "Docker does not repeat a failed start. Run `docker start db`",
    ]
    assert report.notes == [f"The container once could not start ({refusal}): docker start once"]


def test_one_command_starts_all_failed_containers_that_have_a_restart_policy_and_need_no_repair():
    failed = [container(name, error="IpamDriver: no leader", restart="always") for name in ("web", "db")]
    misfit = container("old", {"NetworkID": "0123456789ab"}, "network 0123456789ab not found", "always")
    assert diagnose([*failed, misfit], VIEW, IDS).problems[-1].endswith("Run `docker start db web`")


@pytest.mark.parametrize(
    ("ids", "network_id", "mode", "remedy"),
    [
        (IDS, "new", "prod", "): docker start db"),
        ({}, "0123456789ab", "prod", "create the network prod again"),
        (IDS, "0123456789ab", "prod", "docker network connect prod db"),
        (IDS, "new", "0123456789ab", "--force-recreate"),
    ],
)
def test_advice_for_a_container_on_a_removed_network_is_start_create_connect_or_recreate(ids, network_id, mode, remedy):
    stopped = container("db", {"NetworkID": network_id}, "network 0123456789ab not found", NetworkMode=mode)
    (note,) = diagnose([stopped], VIEW, ids).notes
    assert remedy in note


def test_stopped_container_is_not_reported_as_a_problem_if_no_shared_network_exists():
    stopped = container("db", error="network 0123456789ab not found", restart="always")
    assert not diagnose([stopped], View(()), {}).problems


@pytest.mark.parametrize(
    ("endpoints", "one_off", "problems", "notes"),
    [
        pytest.param({"prod": {"Aliases": ["web"]}, "by-hand": {}}, "False", [], [], id="intact"),
        pytest.param({"prod": {}}, "True", [], [], id="compose-run"),
        pytest.param({"prod": {}}, "False", [], ["its name web in prod"], id="no-alias"),
        pytest.param({"by-hand": {}}, "False", [], ["its network prod"], id="another-network-left"),
        pytest.param({}, "False", ["its network prod"], [], id="no-network-left"),
    ],
)
def test_compose_service_that_lost_its_alias_or_network_is_reported(endpoints, one_off, problems, notes):
    project = {"com.docker.compose.project": "shop"}
    networks = [
        Network(1, "", "", "docker1", name="prod", labels=project),
        Network(2, "", "", "docker1", name="by-hand"),
    ]
    view = View([KVEntry(NETWORKS.encode(), msgspec.json.encode(Networks(networks)), 0, 1, 1)])
    labels = project | {"com.docker.compose.service": "web", "com.docker.compose.oneoff": one_off}
    service = container("web-1") | {"Config": {"Labels": labels}, "NetworkSettings": {"Networks": endpoints}}
    text = (
        "The container web-1 has lost {}, as happens when Compose tries to replace a network. Run docker compose down "
        "and up on this host"
    )
    assert diagnose([service], view, IDS) == Report([*map(text.format, problems)], [*map(text.format, notes)])
