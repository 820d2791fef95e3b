"""``provider=k8s`` where no real API server is needed; compat/platforms/kubernetes has one."""

import sys

import pytest

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.agent.auto_join.k8s import PORT_ANNOTATION, addresses, pod_address
from tests.process.auto_join.kubeconfigs import kubeconfig, plugin

SERVER = {"server": "https://127.0.0.1:1"}


@pytest.mark.parametrize(
    ("port", "address"),
    [("", "fd00::1"), ("9301", "[fd00::1]:9301"), ("0x10", "[fd00::1]:16"), ("010", "[fd00::1]:8"), ("a", None)],
)
def test_the_port_annotation_becomes_part_of_the_pod_address(port, address):
    pod = {"metadata": {"annotations": {PORT_ANNOTATION: port}}, "status": {"phase": "Running", "podIP": "fd00::1"}}
    assert pod_address(pod, on_host=False) == address


@pytest.mark.access_control
def test_the_default_kubeconfig_is_read_and_its_token_is_not_sent_over_plain_http(cloud, tmp_path):
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").write_text(kubeconfig({"server": cloud.url}, {"token": "s3cr3t"}))
    cloud.routes["/api/v1/namespaces/default/pods"] = {"items": [{"status": {"phase": "Running", "podIP": "10.0.0.1"}}]}
    assert addresses({}) == ["10.0.0.1"]
    assert "Authorization" not in cloud.requests[0].headers


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (None, "config: no such file or directory; and this is no pod"),
        ("a: b\nusers: token: s3cr3t", "invalid YAML in line 2"),
        ("s3cr3t", "invalid format"),
        ('{"current-context": "a"}', 'it has no context "a"'),
        (kubeconfig({}, {}), "the field 'server' is missing"),
        (kubeconfig(SERVER, {"auth-provider": {"name": "gcp"}}), '"auth-provider", which is not supported'),
        (kubeconfig(SERVER | {"certificate-authority-data": "s3cr3tAA"}, {}), "invalid certificate or key"),
        (kubeconfig(SERVER, {"client-key": "nowhere"}), "nowhere: no such file"),
        (kubeconfig(SERVER, plugin("echo s3cr3t >&2; exit 2")), "sh: exit status 2"),
        (kubeconfig(SERVER, plugin("echo s3cr3t")), "the output of sh: invalid format"),
    ],
)
def test_kubeconfig_errors_name_the_cause_and_no_secret(tmp_path, content, error):
    if content and not content.startswith("{"):
        pytest.importorskip("yaml")
    if content:
        (tmp_path / "config").write_text(content)
    with pytest.raises(DiscoveryError, match=error) as caught:
        addresses({"kubeconfig": str(tmp_path / "config")})
    assert "s3cr3t" not in str(caught.value)


def test_kubeconfig_content_in_place_of_its_path_is_refused():
    with pytest.raises(DiscoveryError, match=r"^kubeconfig must be the path of a file, not its content$"):
        addresses({"kubeconfig": kubeconfig(SERVER, {"token": "s3cr3t"})})


def test_missing_pyyaml_names_the_extra_to_install(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "yaml", None)
    (tmp_path / "config").write_text("kind: Config")
    with pytest.raises(DiscoveryError, match='PyYAML is missing: install pyconsul with its extra "k8s"'):
        addresses({"kubeconfig": str(tmp_path / "config")})
