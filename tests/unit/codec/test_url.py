"""URLs mean what they mean to Go."""

import pytest

from pyconsul.codec.url import masked_url, parse_url
from pyconsul.errors import DecodeError


@pytest.mark.parametrize(
    ("given", "requested", "address"),
    [
        ("HTTP://web", "http://web", "web:80"),
        ("https://u:p@web/a#b", "https://web/a", "web:443"),
        ("http://:9000/", "http://127.0.0.1:9000/", "127.0.0.1:9000"),
        ("http://[fe80::1%25eth0]:81?", "http://[fe80::1]:81?", "[fe80::1%eth0]:81"),
        ("http://fd00:5::4:8080/a", "http://[fd00:5::4]:8080/a", "[fd00:5::4]:8080"),
        ("https://u:p@fe80::1%25eth0:81", "https://[fe80::1]:81", "[fe80::1%eth0]:81"),
        ("http://grün.test/my grün/{a}|", "http://xn--grn-ioa.test/my%20gr%C3%BCn/%7Ba%7D%7C", "xn--grn-ioa.test:80"),
        ("http://web//a/../%2f?b=%2F|%zz", "http://web//a/../%2f?b=%2F|%zz", "web:80"),
    ],
)
def test_a_url_is_normalized_and_gives_the_address_to_dial(given: str, requested: str, address: str) -> None:
    url = parse_url(given)
    assert (str(url), url.address) == (requested, address)


@pytest.mark.parametrize(
    ("location", "target"),
    [
        ("c", "http://web/a/c"),
        ("../../c/.", "http://web/c/"),
        ("?r", "http://web/a/b?r"),
        ("#top", "http://web/a/b?q"),
        ("//other:81/x/../y", "http://other:81/y"),
        ("https://other", "https://other"),
    ],
)
def test_a_relative_reference_is_resolved_against_its_base(location: str, target: str) -> None:
    assert str(parse_url(location, parse_url("http://web/a/b?q"))) == target


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ("127.0.0.1:9000/x", "must begin with http://"),
        ("web:9000/x", "must begin with http://"),
        ("http:///x", "no Host"),
        ("http://web:http/", "invalid port"),
        ("http://::1/", "brackets"),
        ("http://web:80:80/", "brackets"),
        (f"http://{'a' * 256}/", "longer than 255"),
        ("http://a b/", "in host name"),
        ("http://a%0d%0aX/", "in host name"),
        ("http://u:ü@web/", "percent-encode"),
        ("http://web/100%", "%25"),
        ("http://web/\r\n", "control character"),
    ],
)
def test_invalid_url_is_refused_with_a_reason(given: str, cause: str) -> None:
    with pytest.raises(DecodeError, match=cause):
        parse_url(given)


def test_the_password_of_a_url_is_decoded_and_can_be_removed() -> None:
    assert parse_url("http://u:gr%C3%BCn:a@b@web").credentials == (b"u", "grün:a@b".encode())
    assert masked_url("http://u:a@b@web:80/x@y") == "http://u:***@web:80/x@y"
    assert masked_url("http://web:80/x@y") == "http://web:80/x@y"


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://web/health?token=secret", "http://web/health?***"),
        ("http://u:secret@web?to=a@b&token=secret", "http://u:***@web?***"),
        ("https://secret@web/", "https://***@web/"),
        ("/next?token=secret", "/next?***"),
        ("http://web/health?", "http://web/health?"),
    ],
)
def test_a_masked_url_shows_neither_its_query_nor_a_lone_user_name(url: str, shown: str) -> None:
    assert masked_url(url) == shown
