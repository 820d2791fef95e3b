"""Auth methods of type ``kubernetes``, with which a pod logs in by presenting its service account token."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

import msgspec

from pyconsul.acl.binding import IdentityAttributes
from pyconsul.acl.jwt_config import invalid_method
from pyconsul.acl.weak_fields import WEAK_TEXT
from pyconsul.codec.fields import Field, Reader
from pyconsul.errors import CallerError, DecodeError

_FIELDS = Reader(
    (
        Field("Host", "host", WEAK_TEXT),
        Field("CACert", "ca", WEAK_TEXT),
        Field("ServiceAccountJWT", "service_account_jwt", WEAK_TEXT),
    )
)
SERVICE_NAME = "consul.hashicorp.com/service-name"
_USER = "system:serviceaccount:"


class KubernetesConfig(msgspec.Struct, frozen=True):
    """The configuration of a Kubernetes auth method.

    ``service_account_jwt`` is pyconsul's own credential for the Kubernetes API.
    """

    host: str = ""
    ca: str = ""
    service_account_jwt: str = ""


def read_kubernetes_config(config: Mapping[str, Any]) -> KubernetesConfig:
    """Parses the ``Config`` of a Kubernetes auth method. Raises CallerError (500) if it is invalid."""
    try:
        found = KubernetesConfig(**_FIELDS(config))
    except DecodeError as error:
        raise invalid_method(str(error)) from error
    for name, value in (("Host", found.host), ("CACert", found.ca), ("ServiceAccountJWT", found.service_account_jwt)):
        if not value:
            raise invalid_method(f"Config.{name} is required")
    return msgspec.structs.replace(found, service_account_jwt=found.service_account_jwt.strip())


def service_account(review: Mapping[str, Any]) -> IdentityAttributes:
    """Extracts the service account's identity attributes from a TokenReview response.

    Raises CallerError (403) if the token is not authenticated.
    """
    status = review.get("status") or {}
    user = status.get("user") or {}
    name = str(user.get("username", ""))
    namespace, _, account = name.removeprefix(_USER).partition(":")
    if status.get("error") or not status.get("authenticated") or not name.startswith(_USER) or not account:
        reason = status.get("error") or "service account jwt not valid"
        raise CallerError(f"Permission denied: lookup failed: {reason}", 403)
    return {"serviceaccount": {"namespace": namespace, "name": account, "uid": str(user.get("uid", ""))}}


def account_path(attributes: IdentityAttributes) -> str:
    """Returns the service account's URL path in the Kubernetes API."""
    account = attributes["serviceaccount"]
    return f"/api/v1/namespaces/{quote(account['namespace'])}/serviceaccounts/{quote(account['name'])}"


def service_name(attributes: IdentityAttributes, account: Mapping[str, Any]) -> IdentityAttributes:
    """Overrides the account's name with its service name annotation, if it has one."""
    annotations = (account.get("metadata") or {}).get("annotations") or {}
    name = annotations.get(SERVICE_NAME)
    return {"serviceaccount": {**attributes["serviceaccount"], "name": str(name)}} if name else attributes
