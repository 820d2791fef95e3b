"""Lets responses of Consul 1.12 be compared with pyconsul's, which have the fields of 1.16.1."""

import json
from typing import Any

from tests.kit.processes import Response

ADDED_SINCE_1_12 = ("PeerName", "Peer", "SamenessGroup", "ServiceLocality", "Targets", "LastIndex")
"""The fields of services, prepared queries and Raft peers that Consul 1.12 lacks."""


def shared_fields(response: Response, is_reference: bool) -> Any:
    """The response's JSON: whole if it is compared with Consul 1.16.1, and otherwise without the later fields."""
    later = () if is_reference else ADDED_SINCE_1_12
    return json.loads(response.body, object_hook=lambda found: {key: found[key] for key in found if key not in later})
