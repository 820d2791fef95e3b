"""``provider=gce`` against a mock."""

import json
from urllib.parse import parse_qsl

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from pyconsul.agent.auto_join import gce, http
from pyconsul.agent.auto_join.errors import DiscoveryError

ZONES = "/compute/v1/projects/p/zones"
USER = {"type": "authorized_user", "client_id": "i-d", "client_secret": "s3cr3t-1", "refresh_token": "s3cr3t-2"}


def instance(address, *tags):
    return {"tags": {"items": tags} if tags else {}, "networkInterfaces": [{"networkIP": address}, {"networkIP": "x"}]}


def pages(*lists):
    def respond(request):
        if request.headers["Authorization"] != "Bearer s3cr3t":
            return 401, {"error": {"message": f"wrong: {request.headers['Authorization']}"}}
        number = int(request.query.get("pageToken", 0))
        return 200, {"items": lists[number]} | ({"nextPageToken": str(number + 1)} if lists[number + 1 :] else {})

    return respond


@pytest.fixture(autouse=True)
def project(cloud):
    cloud.routes |= {
        ZONES: pages([{"name": "a"}], [{"name": "b"}, {"name": "empty"}]),
        f"{ZONES}/a/instances": pages([instance("10.0.0.1", "web", "consul")], [instance("10.0.0.2", "consul")]),
        f"{ZONES}/b/instances": pages([instance("x"), instance("x", "consul2"), {"tags": {"items": ["consul"]}}]),
        f"{ZONES}/empty/instances": {},
        "/token": {"access_token": "s3cr3t"},
    }


def find(**pairs):
    return gce.addresses({"tag_value": "consul", "project_name": "p", **pairs})


def write(path, cloud, credentials):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps({**credentials, "token_uri": f"{cloud.url}/token"}))
    return str(path)


def test_an_instance_gets_project_and_token_from_the_metadata_service(cloud):
    cloud.routes["/computeMetadata/v1/project/project-id"] = "p"
    cloud.routes["/computeMetadata/v1/instance/service-accounts/default/token"] = {"access_token": "s3cr3t"}
    assert find(project_name="", zone_pattern="us-(a|b).*") == ["10.0.0.1", "10.0.0.2"]
    assert [request.headers["Metadata-Flavor"] for request in cloud.requests[:2]] == ["Google", "Google"]
    assert [each.query["filter"] for each in cloud.requests if each.path == ZONES] == ["name eq us-(a|b).*"] * 2


@pytest.mark.slow
def test_a_service_account_authenticates_with_a_signed_jwt(cloud, tmp_path):
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    account = {"type": "service_account", "client_email": "a@p", "private_key": pem.decode(), "private_key_id": "k"}
    assert find(credentials_file=write(tmp_path / "key.json", cloud, account)) == ["10.0.0.1", "10.0.0.2"]
    form = dict(parse_qsl(cloud.requests[0].body.decode()))
    assert form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer"
    claims = jwt.decode(
        form["assertion"], jwt.Key.load(key.public_key(), "RS256"), audience=f"{cloud.url}/token", issuer="a@p"
    )
    assert claims["scope"] == gce.SCOPE


@pytest.mark.parametrize("path", [".config/gcloud/application_default_credentials.json", "named.json"])
def test_a_user_authenticates_with_a_refresh_token(cloud, tmp_path, monkeypatch, path):
    file = write(tmp_path / path, cloud, USER)
    if path == "named.json":
        monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
    assert find() == ["10.0.0.1", "10.0.0.2"]
    assert dict(parse_qsl(cloud.requests[0].body.decode()))["refresh_token"] == USER["refresh_token"]


@pytest.mark.parametrize(
    ("credentials", "response", "error"),
    [
        (USER, (400, {"error": "invalid_grant", "error_description": "s3cr3t-2 expired"}), "400: hidden expired"),
        (USER, (200, {"access_token": "other-s3cr3t"}), "status 401: wrong: Bearer hidden"),
        (USER, (200, {"access_token": "a\ns3cr3t"}), 'invalid header field value for "Authorization"'),
        (USER, (200, "s3cr3t"), "the response with the access token: invalid format"),
        (USER, (302, "s3cr3t"), "status 302"),
        ({"type": "authorized_user"}, None, "the field 'client_id' is missing"),
        ({"type": "external_account"}, None, "or use exec=COMMAND"),
        ({"type": "service_account", "client_email": "a", "private_key": "s3cr3t"}, None, "not an RSA key"),
    ],
)
def test_gce_errors_name_the_cause_and_no_secret(cloud, tmp_path, credentials, response, error):
    cloud.routes["/token"] = lambda request: response
    with pytest.raises(DiscoveryError, match=error) as caught:
        find(credentials_file=write(tmp_path / "key.json", cloud, credentials))
    assert "s3cr3t" not in str(caught.value)


def test_the_urls_default_to_those_of_google(monkeypatch):
    monkeypatch.delenv("GCE_METADATA_HOST")
    monkeypatch.delenv("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE")
    assert gce.metadata_url() == "http://metadata.google.internal/computeMetadata/v1"
    assert gce.compute_url() == "https://compute.googleapis.com/compute/v1"


def test_loopback_requests_bypass_http_proxy_but_use_an_explicit_proxy(cloud, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", cloud.url)
    monkeypatch.setenv("NO_PROXY", "example.org")
    cloud.routes |= {"/a": "directly", f"{cloud.url}/a": "by the proxy", "http://0.0.0.0:1/a": "by the proxy"}
    assert [http.fetch(f"{url}/a") for url in (cloud.url, "http://0.0.0.0:1")] == [b"directly", b"by the proxy"]
    assert http.fetch(f"{cloud.url}/a", proxy=cloud.url) == b"by the proxy"
