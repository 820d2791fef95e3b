"""Finds the addresses for ``provider=gce``: those of the Google Compute Engine instances with a network tag."""

import json
import os
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import quote, urlencode

import jwt

from pyconsul.agent.auto_join.errors import DiscoveryError, reading
from pyconsul.agent.auto_join.http import fetch, metadata
from pyconsul.codec.join_entry import is_file_content
from pyconsul.system.text_files import read_text

SCOPE = "https://www.googleapis.com/auth/compute.readonly"
TOKEN_URL = "https://oauth2.googleapis.com/token"
ZONES_AT_ONCE = 8
"""How many zones are queried concurrently. There are over a hundred."""


def metadata_url() -> str:
    return f"http://{os.environ.get('GCE_METADATA_HOST') or 'metadata.google.internal'}/computeMetadata/v1"


def compute_url() -> str:
    usual = "https://compute.googleapis.com/compute/v1"
    return (os.environ.get("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE") or usual).rstrip("/")


def addresses(pairs: Mapping[str, str]) -> list[str]:
    project = pairs.get("project_name") or _from_metadata("project/project-id", "project_name")
    token = _access_token(pairs.get("credentials_file"))
    url = f"{compute_url()}/projects/{quote(project, safe=':')}/zones"

    def in_zone(zone: Any) -> list[str]:
        return [
            address
            for instance in _items(f"{url}/{quote(zone['name'], safe='')}/instances", token, {})
            if pairs.get("tag_value", "") in instance.get("tags", {}).get("items", ())
            for interface in instance.get("networkInterfaces", ())[:1]
            if (address := interface.get("networkIP"))
        ]

    query = {"filter": f"name eq {pairs['zone_pattern']}"} if pairs.get("zone_pattern") else {}
    with reading("the response of Compute Engine"), ThreadPoolExecutor(ZONES_AT_ONCE) as threads:
        return [address for found in threads.map(in_zone, _items(url, token, query)) for address in found]


def _items(url: str, token: str, query: dict[str, str]) -> Iterator[Any]:
    headers = {"Authorization": f"Bearer {token}"}
    while True:
        page = json.loads(fetch(f"{url}?{urlencode(query)}", headers=headers, secrets=(token,)))
        yield from page.get("items", ())
        if not page.get("nextPageToken"):
            return
        query = {**query, "pageToken": page["nextPageToken"]}


def _from_metadata(path: str, key: str) -> str:
    """Returns a value from the metadata server. An error names ``key``, the auto-join option that can replace it."""
    try:
        return metadata(f"{metadata_url()}/{path}", {"Metadata-Flavor": "Google"})
    except DiscoveryError as error:
        raise DiscoveryError(f"the entry has no {key}, and the metadata server failed: {error}") from None


def _access_token(file: str | None) -> str:
    """Returns an OAuth access token from ``file``, or else from Google's "application default credentials"."""
    folder = os.environ.get("CLOUDSDK_CONFIG") or os.path.expanduser("~/.config/gcloud")  # noqa: PTH111 - never raises
    of_gcloud = f"{folder}/application_default_credentials.json"
    file = file or os.environ.get("GOOGLE_APPLICATION_CREDENTIALS")
    file = file or (of_gcloud if os.access(of_gcloud, os.F_OK) else "")
    if is_file_content(file):
        raise DiscoveryError("credentials must be given as the path of a file, not as its content")
    if file:
        with reading(f"the credentials in {file}"):
            url, form, secrets = _grant(json.loads(read_text(file)))
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        response = fetch(url, method="POST", headers=headers, body=urlencode(form).encode(), secrets=secrets).decode()
    else:
        response = _from_metadata("instance/service-accounts/default/token", "credentials_file")
    with reading("the response with the access token"):
        return str(json.loads(response)["access_token"])


def _grant(credentials: Any) -> tuple[str, dict[str, str], tuple[str, ...]]:
    """Returns the URL and the form fields of a request for an access token, and the secrets among those fields."""
    url = credentials.get("token_uri") or TOKEN_URL
    if credentials["type"] == "authorized_user":
        form = {name: credentials[name] for name in ("client_id", "client_secret", "refresh_token")}
        return url, {"grant_type": "refresh_token", **form}, tuple(form.values())
    if credentials["type"] != "service_account":
        raise DiscoveryError("credentials must have the type service_account or authorized_user; or use exec=COMMAND")
    issued = int(time.time()) - 10  # Google refuses an issue time that is ahead of its own clock.
    claims = {"iss": credentials["client_email"], "scope": SCOPE, "aud": url, "iat": issued, "exp": issued + 600}
    headers = {"kid": credentials["private_key_id"]} if credentials.get("private_key_id") else None
    try:
        assertion = jwt.encode(claims, jwt.Key.load(credentials["private_key"], "RS256"), headers=headers)
    except jwt.PyJWTError:
        raise DiscoveryError("the private_key of the credentials is not an RSA key in PEM") from None
    return url, {"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": assertion}, (assertion,)
