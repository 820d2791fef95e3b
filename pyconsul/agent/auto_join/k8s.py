"""Finds the addresses for ``provider=k8s``: those of the selected Kubernetes pods that are ready."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote, urlencode

from pyconsul.agent.auto_join.errors import DiscoveryError, reading
from pyconsul.agent.auto_join.http import fetch
from pyconsul.agent.auto_join.kubeconfig import Access, find_access
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.numbers import parse_bool
from pyconsul.errors import DecodeError

PORT_ANNOTATION = "consul.hashicorp.com/auto-join-port"
PAGE_PODS = 500


def addresses(pairs: Mapping[str, str]) -> list[str]:
    try:
        on_host = parse_bool(pairs.get("host_network") or "false")
    except DecodeError as error:
        raise DiscoveryError(f"host_network must be boolean value: {error}") from None
    access = find_access(pairs.get("kubeconfig"))
    try:
        with reading("the response"):
            return [address for pod in _pods(access, pairs) if (address := pod_address(pod, on_host))]
    except DiscoveryError as error:
        raise DiscoveryError(f"error listing pods: {error}") from None


def _pods(access: Access, pairs: Mapping[str, str]) -> Iterator[Any]:
    url = f"{access.url}/api/v1/namespaces/{quote(pairs.get('namespace') or 'default', safe='')}/pods"
    headers = {"Accept": "application/json"} | ({"Authorization": f"Bearer {access.token}"} if access.token else {})
    query = {
        "labelSelector": pairs.get("label_selector"),
        "fieldSelector": pairs.get("field_selector"),
        "limit": str(PAGE_PODS),
    }
    while True:
        asked = f"{url}?{urlencode({name: value for name, value in query.items() if value})}"
        body = fetch(asked, headers=headers, secrets=(access.token,), tls=access.tls, proxy=access.proxy)
        page = json.loads(body)
        yield from page["items"] or ()
        query["continue"] = page.get("metadata", {}).get("continue")
        if not query["continue"]:
            return


def pod_address(pod: Any, on_host: bool) -> str | None:
    """Returns the address at which to join a pod, or None if the pod is not ready or has no valid address."""
    status = pod.get("status", {})
    is_ready = all(each["status"] == "True" for each in status.get("conditions") or () if each["type"] == "Ready")
    host: str | None = status.get("hostIP" if on_host else "podIP")
    if status.get("phase") != "Running" or not is_ready or not host:
        return None
    annotation = (pod.get("metadata", {}).get("annotations") or {}).get(PORT_ANNOTATION)
    if not annotation:
        return host
    for container in pod.get("spec", {}).get("containers") or ():
        for port in container.get("ports") or ():
            if port.get("name") == annotation and (number := port.get("hostPort" if on_host else "containerPort")):
                return join_host_port(host, number)
    try:
        # The port is parsed like an integer literal of Go, in which a leading 0 means octal.
        return join_host_port(host, int(re.sub(r"^0(?=\d)", "0o", annotation), 0))
    except ValueError:
        return None
