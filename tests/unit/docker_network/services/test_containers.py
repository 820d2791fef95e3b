"""At which address a container offers its services, and when it can serve."""

import pytest

from pyconsul.docker_network.services.core.containers import LiveContainer, signal_number
from pyconsul.docker_network.services.core.records import STOPPING
from tests.unit.docker_network.services.engine_answers import ON_GATEWAY, STARTED_AT, WEB, described, health

NODE = "192.0.2.1"
PUBLISHED = {"80/tcp": ":::8081 0.0.0.0:8080"}


def in_network(name):
    return WEB | {"pyconsul.service.web.network": name, "com.docker.compose.project": "shop"}


@pytest.mark.parametrize(
    ("labels", "networks", "options", "expected"),
    [
        (WEB, ["prod"], {}, ("prod", "10.77.0.2", 80)),
        (WEB, ["prod", "bridge"], {"ports": PUBLISHED}, ("prod", "10.77.0.2", 80)),
        (WEB, ["bridge"], {"ports": PUBLISHED}, ("host", "", 8080)),
        (WEB, ["bridge"], {"ports": {"80/tcp": "127.0.0.1:1 192.0.2.9:2"}}, ("host", "192.0.2.9", 2)),
        (WEB, [], {"mode": "host"}, ("host", "", 80)),
        (in_network("host"), ["prod"], {"ports": PUBLISHED}, ("host", "", 8080)),
        (in_network("prod"), ["prod", "shop_back"], {}, ("prod", "10.77.0.2", 80)),
        (in_network("back"), ["prod", "shop_back"], {}, ("shop_back", "10.77.1.2", 80)),
        (in_network("lan"), ["prod", "lan"], {}, ("lan", "192.0.2.200", 80)),
    ],
)
def test_a_service_has_its_address_in_the_shared_network_or_else_its_published_port(
    labels, networks, options, expected
):
    container = described(labels, networks, **options)
    assert [location[:3] for location in container.services[0].locations] == [expected]
    assert container.problems == ()


@pytest.mark.parametrize(
    ("labels", "networks", "options", "reason"),
    [
        (WEB, ["bridge"], {}, "other hosts cannot reach its port 80/tcp: publish it"),
        (WEB, ["bridge"], {"ports": {"80/udp": "0.0.0.0:53"}}, "other hosts cannot reach"),
        (WEB, ["bridge"], {"ports": {"80/tcp": "127.0.0.1:8080"}}, "other hosts cannot reach"),
        (WEB, ["bridge"], {"ports": {"80/tcp": "172.17.0.1:8080"}}, "other hosts cannot reach"),
        (WEB, ["bridge"], {"ports": {"80/tcp": "0.0.0.0:"}}, "other hosts cannot reach"),
        (WEB, ["bridge"], {"ports": {"81/tcp": "0.0.0.0:80"}}, "80 is the port on the host: set the label"),
        (
            in_network("host"),
            ["prod"],
            {},
            (
                "other hosts cannot reach its port 80/tcp: publish it on an IPv4 address that they reach, or remove "
                "the label pyconsul.service.web.network to use a shared network"
            ),
        ),
        (WEB, [], {"mode": "container:other"}, "it uses the network of another container"),
        (in_network("default"), ["prod", "shop_default"], {}, "on other hosts, its address in shop_default leads"),
        (in_network("back"), ["prod"], {}, "it has no address in the network 'back': set the label"),
        (WEB, ["prod"], {"image_labels": None}, "its image is gone"),
    ],
)
def test_a_service_that_other_hosts_could_not_reach_is_a_problem_and_is_not_offered(labels, networks, options, reason):
    container = described(labels, networks, **options)
    (problem,) = container.problems
    assert problem.startswith(f"A label of the container app has no effect, because {reason}")
    assert container.services == ()


def test_several_shared_networks_ask_for_the_label_network():
    (problem,) = described(WEB, ["shop_back", "prod", "bridge"]).problems
    assert problem.endswith("set the label pyconsul.service.web.network to prod or shop_back")


def test_labels_from_the_image_add_no_service_and_no_tag_and_give_only_a_note():
    image = {"pyconsul.service.postgres": "80", "pyconsul.service.web.tag.primary": "", "pyconsul.nonsense": ""}
    container = described(WEB | image, image_labels=image | {"pyconsul.service.web": "8080"})
    assert [(service.declared.name, service.declared.tags) for service in container.services] == [("web", ())]
    assert container.problems == ()
    assert "'pyconsul.service.postgres'" in container.notes[0]


def test_a_container_of_compose_run_offers_nothing_and_is_not_reported():
    container = described(WEB | {"com.docker.compose.oneoff": "True"}, ["bridge"])
    assert (container.services, container.problems, container.notes) == ((), (), ())


@pytest.mark.parametrize(
    ("state", "fault"),
    [
        ({}, ""),
        ({"Health": {"Status": "healthy"}}, ""),
        ({"Health": {"Status": "starting"}}, "Docker's health check says: starting"),
        ({"Health": {"Status": "unhealthy"}}, "Docker's health check says: unhealthy"),
        ({"Paused": True}, "The container is paused"),
    ],
)
def test_a_container_has_a_fault_unless_docker_calls_it_healthy(state, fault):
    assert described(**state).fault == fault


@pytest.mark.parametrize(("number", "fault"), [(2, STOPPING), (9, STOPPING), (15, STOPPING), (28, STOPPING), (1, "")])
def test_a_container_is_stopping_after_its_stop_signal_but_not_after_one_from_an_earlier_run(number, fault):
    container = described(stop_signal="28")
    assert container.after_signals({number: STARTED_AT + 1}).fault == fault
    assert container.after_signals({number: STARTED_AT - 1}).fault == ""


def test_signals_are_understood_in_each_form_that_docker_accepts():
    names = ["", "3", "quit", "SIGQUIT", "SIGRTMIN", "SIGRTMIN+3", "RTMAX-1", "RTMIN+x", "nonsense"]
    assert [signal_number(name) for name in names] == [15, 3, 3, 3, 34, 37, 63, 15, 15]


@pytest.mark.parametrize(
    ("networks", "options", "bound", "fault", "probe"),
    [
        (["prod"], {}, "0.0.0.0", "", f"{ON_GATEWAY}:80"),
        (["prod", "bridge"], {}, "0.0.0.0", "", "172.17.0.2:80"),
        (["shop_back", "closed"], {}, "0.0.0.0", "", ""),
        (["prod"], {}, "10.77.0.2", "", ""),
        (["prod"], {}, "127.0.0.1", "The container listens on port 80/tcp only at 127.0.0.1", ""),
        (["prod"], {}, "", "Nothing listens on port 80/tcp in the container", ""),
        (["bridge"], {"ports": PUBLISHED}, "0.0.0.0", "", f"{NODE}:8080"),
        (["bridge"], {"ports": PUBLISHED}, "172.17.0.2", "", ""),
        ([], {"mode": "host"}, NODE, "", ""),
        ([], {"mode": "host"}, "192.0.2.2", "The container listens on port 80/tcp only at 192.0.2.2", ""),
    ],
)
def test_a_port_must_be_open_where_clients_arrive_and_is_probed_only_where_the_host_reaches_it(
    networks, options, bound, fault, probe
):
    container = described(WEB, networks, **options)
    (declared, (location,), _) = container.services[0]
    live = LiveContainer(container, {declared.port: frozenset(bound.split())})
    assert (live.port_fault(declared.port, location, NODE), live.probe(declared.port, location, NODE)) == (fault, probe)


@pytest.mark.parametrize(
    ("state", "is_healthy"),
    [
        pytest.param({"Health": health("unhealthy", 1, 0)}, True, id="after-a-pause"),
        pytest.param({"Health": health("unhealthy", 0), "Paused": True}, False, id="during-a-pause"),
        pytest.param({"Health": health("unhealthy", 0, 1)}, False, id="last-probe-failed"),
        pytest.param({"Health": health("unhealthy")}, False, id="never-probed"),
        pytest.param({"Health": health("unhealthy", 0, hour="07")}, False, id="probe-of-an-earlier-run"),
        pytest.param({"Health": health("starting", 0)}, False, id="probe-that-a-restarted-docker-had-saved"),
    ],
)
def test_a_container_that_docker_does_not_call_healthy_serves_only_if_a_pause_is_the_cause(state, is_healthy):
    assert (described(**state).fault == "") == is_healthy
