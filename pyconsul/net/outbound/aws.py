"""Creates boto3 clients that follow pyconsul's rules for CAs and proxies, and use the first credentials that work.

Importing this module needs boto3, and is slow. A session modifies ``os.environ``, so the agent's own process never
creates one.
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
"""The alternative names of the credential environment variables, which the AWS SDK for Go also accepts."""
METADATA_ATTEMPTS_MIN = 3


class AwsSession(botocore.session.Session):  # type: ignore[misc]
    """A botocore session that skips broken credential sources, and follows pyconsul's rules for CAs and proxies.

    ``skipped`` lists the reasons why credential sources were skipped, and contains no secrets. ``proxy_environ`` holds
    the environment variables that select each request's proxy.
    """

    def __init__(self, proxy_environ: Mapping[str, str] = os.environ) -> None:
        for name, value in list(os.environ.items()):
            if not value and (name.startswith("AWS_") or name == "REQUESTS_CA_BUNDLE"):
                # An empty variable counts as unset, as in Go. It is deleted because botocore reads the environment in
                # many places.
                del os.environ[name]
        self.skipped: list[str] = []
        self._proxy_environ = proxy_environ
        self._routes: dict[str, None] = {}
        self._transports: list[_Transport] = []
        super().__init__()
        self.register_component("response_parser_factory", _LenientParsers())

    def open(self, region: str | None, *keys: str | None) -> Any:
        """Returns a boto3 session for ``region``.

        ``keys`` are the access key ID, the secret key and a session token. Without them, the usual credential sources
        are searched. Raises BotoCoreError or ValueError for invalid settings.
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
        """Appends possible causes to an error message: the skipped credential sources and the proxies used."""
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
        """Creates a client whose requests use pyconsul's proxy and CA rules.

        botocore also calls this method for the clients with which it fetches credentials.
        """
        client = super().create_client(*arguments, **options)
        ca_bundle = self.get_config_variable("ca_bundle") or os.environ.get("REQUESTS_CA_BUNDLE")
        self._transports.append(_Transport(client.meta.config, ca_bundle, self._proxy_environ, self._routes))
        client.meta.events.register("before-send", self._transports[-1].send)
        return client

    def _read_profiles(self, path: str) -> str:
        """Returns the text of an AWS config or credentials file, normalized for botocore, or "" if it is unreadable."""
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
        except configparser.Error:  # The error's text is left out, because it quotes a line that may hold a secret.
            self.skipped.append(f"failed to parse {path}: it needs lines with [profile] or key = value")
        else:
            for section in profiles.values():
                section.update({key: value.strip('"') for key, value in section.items() if key.startswith("aws_")})
            profiles.write(normalized)
        return normalized.getvalue()

    def _find_credentials(self) -> None:
        attempts = self.get_config_variable("metadata_service_num_attempts")
        self.set_config_variable("metadata_service_num_attempts", max(attempts, METADATA_ATTEMPTS_MIN))
        # botocore creates its client for the instance metadata service here, and that client picks a proxy on creation.
        with _without_proxies():
            resolver = self.get_component("credential_provider")
        others = {name: os.environ[other] for name, other in OTHER_NAMES.items() if other in os.environ}
        sources = [
            EnvProvider({**others, **os.environ}) if isinstance(source, EnvProvider) else source
            for source in resolver.providers
        ]
        resolver.providers = [_FirstThatWorks(sources, self.skipped)]
        if self.get_credentials() is None:
            resolver.providers = []  # Otherwise each new client would search all credential sources again.


class _FirstThatWorks:
    """A botocore credential provider that tries ``sources`` in order, and skips those that fail or are incomplete.

    botocore's own chain gives up at the first such source. This one gives up only if a container's credentials fail.
    """

    METHOD = "first-that-works"

    def __init__(self, sources: list[Any], skipped: list[str]) -> None:
        self._sources = sources
        self._skipped = skipped

    def load(self) -> Any:
        for source in self._sources:
            try:
                found = source.load()
                # botocore assumes roles lazily, so only freezing the credentials shows whether they work.
                if found is not None and all(found.get_frozen_credentials()[:2]):
                    return found
            except (BotoCoreError, ClientError, OSError, ValueError, LookupError, RuntimeError) as error:
                self._skipped.append(f"the credentials from {source.METHOD} are not used: {type(error).__name__}")
                if isinstance(source, ContainerProvider):  # A container must not fall back to its host's IAM role.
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
    """A factory of response parsers that keep the HTTP status of errors not in AWS's format, such as a proxy's."""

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
    """Sends the HTTP requests of one botocore client.

    The proxy is chosen per request, because an S3 bucket's host name differs from that of the client's endpoint.
    """

    def __init__(self, config: Any, ca_bundle: str | None, environ: Mapping[str, str], routes: dict[str, None]) -> None:
        self._config = config
        self._ca_bundle = ca_bundle
        self._environ = environ
        self._routes = routes
        self._pools: dict[tuple[str, str | None], Any] = {}
        self._lock = threading.Lock()  # Multipart uploads send from several threads.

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
    """A connection pool that trusts the system's CAs. botocore adds its bundled CAs, which covers systems that have
    none.
    """

    def _get_ssl_context(self) -> ssl.SSLContext:
        return verifying_context()

    def _setup_proxy_ssl_context(self, proxy_url: str) -> ssl.SSLContext | None:
        return verifying_context() if proxy_url.startswith("https:") else None
