"""The validation function for each kind of config entry that can be written."""

from collections.abc import Callable

from pyconsul.mesh.config_rules import api_gateways, chains, gateways, proxies
from pyconsul.mesh.config_rules.intentions import service_intentions
from pyconsul.mesh.config_rules.jwt_providers import jwt_provider
from pyconsul.mesh.config_rules.parts import Errors, Fields
from pyconsul.model.config_entry import INGRESS, INTENTIONS, TERMINATING

RULES: dict[str, Callable[[str, Fields], Errors]] = {
    INTENTIONS: service_intentions,
    INGRESS: gateways.ingress_gateway,
    TERMINATING: gateways.terminating_gateway,
    "api-gateway": api_gateways.api_gateway,
    "exported-services": proxies.exported_services,
    "http-route": api_gateways.http_route,
    "inline-certificate": api_gateways.inline_certificate,
    "jwt-provider": jwt_provider,
    "mesh": proxies.mesh,
    "proxy-defaults": proxies.proxy_defaults,
    "service-defaults": proxies.service_defaults,
    "service-resolver": chains.service_resolver,
    "service-router": chains.service_router,
    "service-splitter": chains.service_splitter,
    "tcp-route": api_gateways.tcp_route,
}
"""The validation function of each kind. It takes the name of an entry and its other fields, and yields errors."""
