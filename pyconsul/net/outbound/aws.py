"""Clients of boto3 with this project's CAs and proxy rules, and with credentials from the first source that works.

Importing it needs boto3, and takes long. A session changes the process's environment, so the agent itself makes none.
"""

from __future__ import annotations

import configparser
import io
import os
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

import boto3
import botocore.session
from botocore.credentials import ContainerProvider, EnvProvider
from botocore.exceptions import BotoCoreError, ClientError, HTTPClientError, ProfileNotFound
from botocore.httpsession import URLLib3Session
from botocore.parsers import ResponseParserError, ResponseParserFactory

from pyconsul.errors import ConfigError
from pyconsul.net.proxy import describe_route, proxy_for
from pyconsul.system.oserrors import go_error
from pyconsul.system.pem import as_file, verifying_context
from pyconsul.system.text_files import read_text

OTHER_NAMES = {"AWS_ACCESS_KEY_ID": "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY": "AWS_SECRET_KEY"}
"""What Go's SDK reads, too."""
METADATA_ATTEMPTS_MIN = 3


class AwsSession(botocore.session.Session):  # type: ignore[misc]
    """``skipped``: why sources of credentials were passed over. It has no secrets.

    ``proxy_environ``: the variables that choose a request's proxy.
    """

    def __init__(self, proxy_environ: Mapping[str, str] = os.environ) -> None:
        for name, value in list(os.environ.items()):
            if not value and (name.startswith("AWS_") or name == "REQUESTS_CA_BUNDLE"):
                del os.environ[name]  # empty means unset, as in Go. botocore reads them in many places
        self.skipped: list[str] = []
        self._proxy_environ = proxy_environ
        self._routes: dict[str, None] = {}
        self._transports: list[_Transport] = []
        super().__init__()
        self.register_component("response_parser_factory", _LenientParsers())

    def open(self, region: str | None, *keys: str | None) -> Any:
        """A session of boto3. ``keys``: the access key, its secret and a token; by default, they are looked for.

        Raises BotoCoreError and ValueError for invalid settings.
        """
        with ExitStack() as copies:
            for variable in ("config_file", "credentials_file"):
                text = self._read_profiles(self.get_config_variable(variable))
                self.set_config_variable(variable, copies.enter_context(as_file(text)))
            if (profile := self.profile) not in (None, *self.available_profiles):
                self.skipped.append(f'there is no profile "{profile}"')
            session = boto3.Session(*keys, region_name=region, botocore_session=self)
            if not keys:
                self._find_credentials()
        return session

    def explain(self, error: str) -> str:
        """The text of an error, with what may have caused it."""
        return "; ".join([error, *self.skipped, *self._routes])

    def close(self) -> None:
        for transport in self._transports:
            transport.close()

    def get_scoped_config(self) -> Any:
        try:
            return super().get_scoped_config()
        except ProfileNotFound:
            return {}

    def create_client(self, *arguments: Any, **options: Any) -> Any:
        """botocore also calls it for the clients that fetch credentials."""
        client = super().create_client(*arguments, **options)
        ca_bundle = self.get_config_variable("ca_bundle") or os.environ.get("REQUESTS_CA_BUNDLE")
        self._transports.append(_Transport(client.meta.config, ca_bundle, self._proxy_environ, self._routes))
        client.meta.events.register("before-send", self._transports[-1].send)
        return client

    def _read_profiles(self, path: str) -> str:
        """The file in a form that botocore reads; empty if it is missing or damaged."""
        path = os.path.expanduser(os.path.expandvars(path))  # noqa: PTH111 - never raises
        profiles, normalized = configparser.RawConfigParser(strict=False), io.StringIO()
        try:
            profiles.read_string(read_text(path))
        except (FileNotFoundError, NotADirectoryError):
            return ""
        except OSError as error:
            self.skipped.append(go_error("open", path, error))
        except ConfigError as error:
            self.skipped.append(str(error))
        except configparser.Error:  # its text repeats the line
            self.skipped.append(f"failed to parse {path}: it needs lines with [profile] or key = value")
        else:
            for section in profiles.values():
                section.update({key: value.strip('"') for key, value in section.items() if key.startswith("aws_")})
            profiles.write(normalized)
        return normalized.getvalue()

    def _find_credentials(self) -> None:
        attempts = self.get_config_variable("metadata_service_num_attempts")
        self.set_config_variable("metadata_service_num_attempts", max(attempts, METADATA_ATTEMPTS_MIN))
        with _without_proxies():  # its client of the metadata service chooses a proxy when it is made
            resolver = self.get_component("credential_provider")
        others = {name: os.environ[other] for name, other in OTHER_NAMES.items() if other in os.environ}
        sources = [
            EnvProvider({**others, **os.environ}) if isinstance(source, EnvProvider) else source
            for source in resolver.providers
        ]
        resolver.providers = [_FirstThatWorks(sources, self.skipped)]
        if self.get_credentials() is None:
            resolver.providers = []  # each new client would ask all sources again


class _FirstThatWorks:
    """A source of credentials. botocore's chain ends at the first source that is incomplete or fails."""

    METHOD = "first-that-works"

    def __init__(self, sources: list[Any], skipped: list[str]) -> None:
        self._sources = sources
        self._skipped = skipped

    def load(self) -> Any:
        for source in self._sources:
            try:
                found = source.load()
                if found is not None and all(found.get_frozen_credentials()[:2]):  # a role is assumed only now
                    return found
            except (BotoCoreError, ClientError, OSError, ValueError, LookupError, RuntimeError) as error:
                self._skipped.append(f"the credentials from {source.METHOD} are not used: {type(error).__name__}")
                if isinstance(source, ContainerProvider):  # a task must not act with the role of its host
                    break
        return None


@contextmanager
def _without_proxies() -> Iterator[None]:
    before = os.environ.get("no_proxy")
    os.environ["no_proxy"] = "*"
    try:
        yield
    finally:
        del os.environ["no_proxy"]
        os.environ.update({} if before is None else {"no_proxy": before})


class _LenientParsers(ResponseParserFactory):  # type: ignore[misc]
    """An error that is not in the format of AWS, such as a proxy's, is still an error with its status."""

    def create_parser(self, protocol_name: str) -> Any:
        parser = super().create_parser(protocol_name)
        strict = parser.parse

        def parse(response: Any, shape: Any) -> Any:
            try:
                return strict(response, shape)
            except ResponseParserError:
                status, why = response["status_code"], "the response is not in the format of AWS"
                if status < 300:
                    raise HTTPClientError(error=why) from None
                return {"Error": {"Code": str(status), "Message": why}, "ResponseMetadata": {"HTTPStatusCode": status}}

        parser.parse = parse
        return parser


class _Transport:
    """Sends the requests of a client. Each has its own route: the host of a bucket is not that of the endpoint."""

    def __init__(self, config: Any, ca_bundle: str | None, environ: Mapping[str, str], routes: dict[str, None]) -> None:
        self._config = config
        self._ca_bundle = ca_bundle
        self._environ = environ
        self._routes = routes
        self._pools: dict[tuple[str, str | None], Any] = {}
        self._lock = threading.Lock()  # parts are uploaded by several threads

    def send(self, request: Any, **_: Any) -> Any:
        if route := describe_route(request.url, self._environ):
            self._routes[route] = None
        scheme, proxy = request.url.partition(":")[0], proxy_for(request.url, self._environ)
        with self._lock:
            if (scheme, proxy) not in self._pools:
                has_tls = scheme == "https" or (proxy or "").startswith("https:")
                self._pools[scheme, proxy] = (_HostCaPool if has_tls and not self._ca_bundle else URLLib3Session)(
                    verify=self._ca_bundle or True,
                    proxies={scheme: proxy} if proxy else {},
                    timeout=(self._config.connect_timeout, self._config.read_timeout),
                )
        return self._pools[scheme, proxy].send(request)

    def close(self) -> None:
        for pool in self._pools.values():
            pool.close()


class _HostCaPool(URLLib3Session):  # type: ignore[misc]
    """Trusts the host's CAs. botocore adds its own list, which hosts without any depend on."""

    def _get_ssl_context(self) -> ssl.SSLContext:
        return verifying_context()

    def _setup_proxy_ssl_context(self, proxy_url: str) -> ssl.SSLContext | None:
        return verifying_context() if proxy_url.startswith("https:") else None
