"""Which services a container's labels declare."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.docker_network.services.core.labels import ContainerPort, DeclaredService, parse_labels

RULE = "traefik.http.routers.web.rule"


def test_labels_declare_several_services_with_ports_networks_and_tags():
    labels = {
        "pyconsul.service.web": "80",
        "pyconsul.service.web.tag.blue": "",
        f"pyconsul.service.web.tag.{RULE}": "Path(`/a,${1}`)",
        "pyconsul.service.web.tag.network": "",
        "pyconsul.service.dns-1": "53/udp",
        "pyconsul.service.dns-1.network": "host",
    }
    assert parse_labels(labels) == (
        [
            DeclaredService("dns-1", ContainerPort(53, "udp"), "host", ()),
            DeclaredService("web", ContainerPort(80, "tcp"), "", ("blue", "network", f"{RULE}=Path(`/a,${{1}}`)")),
        ],
        [],
    )


@pytest.mark.parametrize(
    ("key", "value", "cause"),
    [
        ("pyconsul.services.api", "80", "is unknown: write pyconsul.service.NAME=PORT"),
        ("pyconsul.service.api.", "80", "is unknown"),
        ("pyconsul.service.api.netwrok", "prod", "is unknown"),
        ("pyconsul.service.api.tag.", "", "is unknown"),
        ("pyconsul.service.API", "80", "has an invalid name"),
        ("pyconsul.service.my_api", "80", "has an invalid name"),
        ("pyconsul.service.", "80", "has an invalid name"),
        (f"pyconsul.service.{'a' * 64}", "80", "has an invalid name"),
        ("pyconsul.service.consul", "80", "has the name of the servers' own service"),
        ("pyconsul.service.api", "", "has the value '': set it to a port"),
        ("pyconsul.service.api", "0", "has the value '0'"),
        ("pyconsul.service.api", "65536", "has the value '65536'"),
        ("pyconsul.service.api", "8080:80", "has the value '8080:80'"),
        ("pyconsul.service.api", "80\n", "has the value '80\\n'"),
        ("pyconsul.service.api", "${PORT}", "has the value '${PORT}'"),
        ("pyconsul.service.${STAGE}-api", "80", "has a variable that was not expanded: in a Compose file, write"),
        ("pyconsul.service.api.tag.${COLOR}", "", "has a variable"),
        ("pyconsul.service.api.tag.$COLOR", "", "has a variable"),
    ],
)
def test_an_invalid_label_is_named_with_its_cause_and_leaves_other_services_alone(key, value, cause):
    services, (problem,) = parse_labels({key: value, "pyconsul.service.web": "80"})
    assert [service.name for service in services] == ["web"]
    assert problem.startswith(f"{key!r} {cause}")


def test_a_service_with_a_misspelt_label_is_left_out():
    services, problems = parse_labels({"pyconsul.service.web": "80", "pyconsul.service.web.netwrok": "host"})
    assert (services, len(problems)) == ([], 1)


def test_a_tag_without_its_service_asks_for_the_port():
    assert parse_labels({"pyconsul.service.wbe.tag.blue": ""}) == (
        [],
        ["the service wbe has no port: add the label pyconsul.service.wbe=PORT"],
    )


PARTS = st.lists(st.sampled_from(["service", "web", "tag", "network", "", "A", "${X}", "\n"]), max_size=5)


@given(st.dictionaries(PARTS.map(lambda parts: f"pyconsul.{'.'.join(parts)}"), st.sampled_from(["", "80", "x"])))
def test_labels_cause_a_problem_unless_each_of_them_has_an_effect(labels):
    services, problems = parse_labels(labels)
    networks = [key for key in labels if key.endswith(".network") and key.count(".") == 3]
    assert problems or len(labels) == sum(1 + len(service.tags) for service in services) + len(networks)


def test_the_problem_of_an_invalid_tag_says_that_it_keeps_the_whole_service_out():
    services, (problem,) = parse_labels({"pyconsul.service.web": "80", "pyconsul.service.web.tags": "a,b"})
    assert not services and problem.endswith("Until then, the service web is not registered")
