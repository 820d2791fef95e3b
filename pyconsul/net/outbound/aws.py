"""Creates boto3 clients that follow pyconsul's rules for CAs and proxies, and use the first credentials that work.

Importing this module needs boto3, and is slow. A session modifies ``os.environ``, so the agent's own process never
creates one.
"""

import os
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import boto3
import botocore.session
from botocore.configloader import raw_config_parse
from botocore.credentials import ContainerProvider, EnvProvider
from botocore.exceptions import BotoCoreError, ClientError, ConfigNotFound, ConfigParseError, ProfileNotFound
from botocore.httpsession import URLLib3Session
from botocore.parsers import ResponseParserError

from pyconsul.net.proxy import describe_route, proxy_for
from pyconsul.system.oserrors import go_error
from pyconsul.system.pem import verifying_context
from pyconsul.system.text_files import read_data

OTHER_NAMES = {"AWS_ACCESS_KEY_ID": "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY": "AWS_SECRET_KEY"}
"""The alternative names of the credential environment variables, which the AWS SDK for Go also accepts."""
METADATA_ATTEMPTS_MIN = 3
UNKNOWN_FORMAT = "the response is not in the format of AWS"
"""The text to show for botocore's ResponseParserError, whose own text quotes the response and so may hold secrets."""
_SOURCE_ERRORS = (BotoCoreError, ClientError, ResponseParserError, OSError, ValueError, LookupError, RuntimeError)


class AwsSession(botocore.session.Session):  # type: ignore[misc]
    """A botocore session that skips broken credential sources, and follows pyconsul's rules for CAs and proxies.

    ``skipped`` lists the reasons why credential sources were skipped, and contains no secrets. ``proxy_environ`` holds
    the environment variables that select each request's proxy. ``last_status`` is the latest response's HTTP status.
    """

    def __init__(self, proxy_environ: Mapping[str, str] = os.environ) -> None:
        for name, value in list(os.environ.items()):
            if not value and (name.startswith("AWS_") or name == "REQUESTS_CA_BUNDLE"):
                # An empty variable counts as unset, as in Go. It is deleted because botocore reads the environment in
                # many places.
                del os.environ[name]
        self.skipped: list[str] = []
        self.proxy_environ = proxy_environ
        self.routes: dict[str, None] = {}
        self.last_status = 0
        self._transports: list[_Transport] = []
        super().__init__()

    def open(self, region: str | None, *keys: str | None) -> Any:
        """Returns a boto3 session for ``region``.

        ``keys`` are the access key ID, the secret key and a session token. Without them, the usual credential sources
        are searched. Raises BotoCoreError or ValueError for invalid settings.
        """
        for variable in ("config_file", "credentials_file"):
            if problem := _problem_of_file(self.get_config_variable(variable)):
                # botocore would fail on a damaged file even if another source has credentials.
                self.skipped.append(problem)
                self.set_config_variable(variable, os.devnull)
        if (profile := self.profile) not in (None, *self.available_profiles):
            self.skipped.append(f'there is no profile "{profile}"')
        session = boto3.Session(*keys, region_name=region, botocore_session=self)
        if not keys:
            self._find_credentials()
        return session

    def explain(self, error: str) -> str:
        """Appends possible causes to an error message: the skipped credential sources and the proxies used."""
        return "; ".join([error, *self.skipped, *self.routes])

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
        self._transports.append(_Transport(client.meta.config, ca_bundle, self))
        client.meta.events.register("before-send", self._transports[-1].send)
        return client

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


def _problem_of_file(path: str) -> str:
    """Returns why an existing config or credentials file is unusable, or "". The result never quotes the file."""
    path = os.path.expanduser(os.path.expandvars(path))  # noqa: PTH111 - never raises
    try:
        text = read_data(path).decode(errors="replace")
        values = [value for profile in raw_config_parse(path).values() for value in profile.values()]
        # An indented line continues the value above it, and botocore's errors quote invalid values such as a region.
        if any(isinstance(value, str) and "\naws_" in value for value in values):
            return f"failed to parse {path}: a line that begins with aws_ is indented further than the one above it"
    except FileNotFoundError, NotADirectoryError, ConfigNotFound:
        pass
    except OSError as error:
        return go_error("open", path, error)
    except ConfigParseError:
        if any(sign in text for sign in "\ufeff\ufffd\0"):  # These are a byte order mark, a bad byte and a null byte.
            return f"failed to parse {path}: save it as UTF-8 without a byte order mark"
        return f"failed to parse {path}: it needs lines with [profile] or key = value, and no profile or key twice"
    return ""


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
            except _SOURCE_ERRORS as error:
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


class _Transport:
    """Sends the HTTP requests of one botocore client.

    The proxy is chosen per request, because an S3 bucket's host name differs from that of the client's endpoint.
    """

    def __init__(self, config: Any, ca_bundle: str | None, session: AwsSession) -> None:
        self._config = config
        self._ca_bundle = ca_bundle
        self._session = session
        self._pools: dict[tuple[str, str | None], Any] = {}
        self._lock = threading.Lock()  # Multipart uploads send from several threads.

    def send(self, request: Any, **_: Any) -> Any:
        if route := describe_route(request.url, self._session.proxy_environ):
            self._session.routes[route] = None
        scheme, proxy = request.url.partition(":")[0], proxy_for(request.url, self._session.proxy_environ)
        with self._lock:
            if (scheme, proxy) not in self._pools:
                has_tls = scheme == "https" or (proxy or "").startswith("https:")
                self._pools[scheme, proxy] = (_HostCaPool if has_tls and not self._ca_bundle else URLLib3Session)(
                    verify=self._ca_bundle or True,
                    proxies={scheme: proxy} if proxy else {},
                    timeout=(self._config.connect_timeout, self._config.read_timeout),
                )
        response = self._pools[scheme, proxy].send(request)
        self._session.last_status = response.status_code
        return response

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
