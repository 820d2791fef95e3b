"""The answers of a Docker Engine about containers and networks, as JSON values and as the core's records."""

import msgspec

from pyconsul.docker_network.services.core.containers import describe_container
from pyconsul.docker_network.services.core.inspection import InspectedContainer, InspectedNetwork
from pyconsul.docker_network.services.core.locations import HostNetworks

WEB = {"pyconsul.service.web": "80"}
STARTED_AT = 1_800_000_000
ADDRESSES = {
    "prod": "10.77.0.2",
    "shop_back": "10.77.1.2",
    "bridge": "172.17.0.2",
    "shop_default": "172.19.0.2",
    "closed": "172.20.0.2",
    "lan": "192.0.2.200",
}
"""The address that a container has in each network."""
ON_GATEWAY = "172.18.0.2"
NETWORKS = [
    {"Name": "prod", "Driver": "pyconsul", "Internal": False, "IPAM": {"Config": [{"Subnet": "10.77.0.0/24"}]}},
    {"Name": "shop_back", "Driver": "pyconsul", "Internal": True, "IPAM": {"Config": [{"Subnet": "10.77.1.0/24"}]}},
    {"Name": "bridge", "Driver": "bridge", "Internal": False, "IPAM": {"Config": [{"Subnet": "172.17.0.0/16"}]}},
    {"Name": "shop_default", "Driver": "bridge", "IPAM": {"Config": [{"Subnet": "fd00::/64"}]}},
    {"Name": "closed", "Driver": "bridge", "Internal": True, "IPAM": {"Config": None}},
    {"Name": "lan", "Driver": "macvlan", "Containers": None},
]


def inspection(labels=WEB, networks=("prod",), *, name="app", ports=None, mode="", stop_signal=None, **state):
    """A running container, whose ID is its name. ``ports`` maps an inner port to the host's ADDRESS:PORT."""
    published = {
        inner: [dict(zip(("HostIp", "HostPort"), each.rsplit(":", 1), strict=True)) for each in outer.split()]
        for inner, outer in (ports or {}).items()
    }
    return {
        "Id": name,
        "Name": f"/{name}",
        "Image": "sha256:image",
        "State": {"Pid": 100, "StartedAt": "2027-01-15T08:00:00.000000001Z", "Paused": False, **state},
        "Config": {"Labels": labels, "StopSignal": stop_signal},
        "HostConfig": {"NetworkMode": mode or "default"},
        "NetworkSettings": {
            "Ports": published | {"9/tcp": None},
            "Networks": {network: {"IPAddress": ADDRESSES[network]} for network in networks},
        },
    }


def health(status, *exit_codes, hour="08"):
    """The ``Health`` of a container with the results of its last probes, which by default ran after its start."""
    return {
        "Status": status,
        "Log": [{"Start": f"2027-01-15T{hour}:00:30.123456789Z", "ExitCode": code} for code in exit_codes],
    }


def gateway_bridge(*containers):
    """Docker connects a container to it if its only way out is a shared network."""
    members = {
        one["Id"]: {"IPv4Address": f"{ON_GATEWAY}/16"}
        for one in containers
        if "prod" in one["NetworkSettings"]["Networks"] and "bridge" not in one["NetworkSettings"]["Networks"]
    }
    return {"Name": "docker_gwbridge", "Driver": "bridge", "Containers": members}


def described(*arguments, image_labels=(), process="100 1 boot", **options):
    """What the core makes of ``inspection(*arguments, **options)``."""
    answer = inspection(*arguments, **options)
    gateway = msgspec.convert(gateway_bridge(answer), InspectedNetwork)
    networks = HostNetworks(msgspec.convert(NETWORKS, list[InspectedNetwork]), "pyconsul", gateway)
    labels = None if image_labels is None else dict(image_labels)
    return describe_container(msgspec.convert(answer, InspectedContainer), process, labels, networks)
