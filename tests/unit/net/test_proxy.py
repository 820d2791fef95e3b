"""Proxies are chosen as by Go's programs, since the same variables are set for them."""

import pytest

from pyconsul.net.proxy import METADATA_HOSTS, describe_route, proxy_for

PROXIES = {"HTTPS_PROXY": "http://proxy:3128", "http_proxy": "proxy:80"}


@pytest.mark.parametrize(
    ("url", "excluded", "proxy"),
    [
        ("https://a.example/keys", "", "http://proxy:3128"),
        ("http://a.example", "b.example,10.0.0.0/8", "http://proxy:80"),
        ("https://10.1.2.3:6443", "10.0.0.0/8", None),
        ("https://11.1.2.3", "10.0.0.0/8, 11.1.2.3", None),
        ("https://[fd00::1]:6443", "fd00::/8", None),
        ("https://a.example", "example", None),
        ("https://a.example", ".example", None),
        ("https://example", ".example", "http://proxy:3128"),
        ("https://anexample", "example", "http://proxy:3128"),
        ("https://a.example:8443", "a.example:8443", None),
        ("https://a.example", "a.example:8443", "http://proxy:3128"),
        ("https://a.example", "*", None),
        ("https://localhost", "", None),
        ("https://[::ffff:127.0.0.1]", "", None),
        ("https://127.0.0.1:6443", "", None),
    ],
)
def test_the_proxy_is_chosen_by_scheme_and_no_proxy(url: str, excluded: str, proxy: str | None) -> None:
    assert proxy_for(url, {**PROXIES, "NO_PROXY": excluded}) == proxy
    assert proxy_for(url, {"NO_PROXY": excluded}) is None


@pytest.mark.parametrize("host", [*METADATA_HOSTS, "Metadata.Google.Internal.", "::ffff:169.254.169.254"])
def test_metadata_services_are_reached_directly(host: str) -> None:
    assert proxy_for(f"http://[{host}]/" if ":" in host else f"http://{host}/", PROXIES) is None


@pytest.mark.parametrize(
    ("environ", "route"),
    [
        ({}, ""),
        ({"HTTP_PROXY": "proxy:80"}, ""),
        ({"https_proxy": "proxy:80", "no_proxy": "a"}, "a is reached directly, without HTTPS_PROXY"),
        (
            {"HTTPS_PROXY": "http://name:s3@cr3t@proxy:80/"},
            "a is reached through the proxy proxy:80 of HTTPS_PROXY, unless NO_PROXY lists it",
        ),
    ],
)
def test_route_description_names_the_proxy_without_its_password(environ: dict[str, str], route: str) -> None:
    assert describe_route("https://a/b", environ) == route
