"""The alerting rules and the dashboard of packaging/monitoring, in a real Prometheus that scrapes real agents.

Only the durations of the rules are shortened. The tests share one cluster, and each fault is undone.
"""

import json
import re
import resource
import shutil
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from pyconsul.codec.duration import SECOND, parse_duration
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    Cluster,
    acl_flags,
    call_api,
    create_certificates,
    new_token,
    run_command,
    running,
    wait_for,
)
from tests.process.monitoring import monitored_agent
from tests.process.monitoring.hanging_disk_agent import HANG
from tests.support.markers import marked
from tests.support.paths import ROOT
from tests.support.prometheus import ask, prometheus

RULES = (ROOT / "packaging/monitoring/alerts.yml").read_text()
DASHBOARD = json.loads((ROOT / "packaging/monitoring/dashboard.json").read_text())
MANUAL = (ROOT / "docs/use-with/prometheus.md").read_text()
ALERTS = re.findall(r"- alert: Pyconsul(\w+)", RULES)
DEADLINE_SECONDS = 120.0
SHORTER = 15
"""The factor by which the ranges in expressions are shortened."""
VERIFY = "/v1/operator/raft/verify"


@dataclass
class Monitored:
    """Three servers, a client agent, and the address of their Prometheus."""

    cluster: Cluster
    client: AgentProcess
    address: str

    def alerts(self, state: str = "pending|firing") -> set[str]:
        found = ask(self.address, f'ALERTS{{alertstate=~"{state}"}}')
        return {each["metric"]["alertname"].removeprefix("Pyconsul") for each in found}

    def until_healthy(self) -> None:
        query = "sum(up) == 4 and sum(consul_autopilot_healthy) == 3 and sum(consul_autopilot_failure_tolerance) == 3"
        wait_for("a healthy cluster", lambda: ask(self.address, query), DEADLINE_SECONDS)


def put(agent: AgentProcess, path: str, body: object = None) -> None:
    """Repeats the request if it fails, as during an election on a busy machine."""
    wait_for(f"PUT {path} succeeds", lambda: [call_api(agent, "PUT", path, body)])


def configure(agent: AgentProcess, *, certificate: int = 0, repair: bool = False, quota: int = 0) -> None:
    """Certificate 0 is valid for a year, 1 for a week."""
    files = agent.folder / f"dc1-server-consul-{certificate}"
    settings = {
        "tls": {"internal_rpc": {"cert_file": f"{files}.pem", "key_file": f"{files}-key.pem"}},
        "raft_verification": {"interval": "0s", "repair": repair},
        "limits": {"quota_bytes": quota},
        "autopilot": {"cleanup_dead_servers": False},
    }
    (agent.folder / f"{agent.name}.json").write_text(json.dumps(settings))
    if agent.running:
        agent.signal(signal.SIGHUP)  # a server that is out of service accepts no token


def documented(language: str) -> str:
    return MANUAL.partition(f"```{language}\n")[2].partition("```")[0]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Monitored]:
    if shutil.which("prometheus") is None:
        pytest.skip("needs Debian's package prometheus")
    folder = create_certificates(tmp_path_factory.mktemp("monitoring"), "-server", "-server -days=7")
    with Cluster(folder, 3, [*acl_flags(), "-hcl", documented("hcl")], token=MANAGEMENT, failover=True) as cluster:
        client = cluster.new_client(4)
        agents = [*cluster.agents, client]
        for agent in agents:
            agent.command = [sys.executable, monitored_agent.__file__, str(agent.data_dir / HANG), "agent"]
            agent.arguments += [f"-config-file={folder / agent.name}.json", "-retry-interval=1s"]
            configure(agent)
        cluster.start()
        client.start()
        cluster.wait_until_whole()
        (folder / "consul.token").write_text(new_token(client, "metrics", 'agent_prefix "" { policy = "read" }'))
        rules = re.sub(r"\[(\w+)\]", lambda found: f"[{parse_duration(found[1]) // SECOND // SHORTER}s]", RULES)
        (folder / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 1s", rules))
        targets = [agent.http_url.removeprefix("http://") for agent in agents]
        config = re.sub("targets: .*", f"targets: {targets}", documented("yml")).replace("15s", "1s")
        assert "192.0.2." not in config
        with prometheus(client, folder, "global: {evaluation_interval: 500ms}\n" + config) as address:
            yield Monitored(cluster, client, address)
    cluster.assert_no_tracebacks()


# Each fault lasts while its generator is suspended. It may yield a step that has to be repeated meanwhile.
Fault = Iterator[Callable[[], object] | None]


def deleted_token(site: Monitored) -> Fault:
    client, service = site.client, {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}
    made = wait_for(
        "a token", lambda: call_api(client, "PUT", "/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})
    )
    wait_for(
        "web is registered", lambda: [call_api(client, "PUT", "/v1/agent/service/register", service, made["SecretID"])]
    )
    wait_for(
        "the token is deleted", lambda: client.request("DELETE", f"/v1/acl/token/{made['AccessorID']}").status < 500
    )
    put(client, "/v1/agent/check/fail/service:web")
    yield None
    put(client, "/v1/agent/service/register", {**service, "Port": 1})


def old_certificate(site: Monitored) -> Fault:
    configure(site.client, certificate=1)
    yield None
    configure(site.client)


@contextmanager
def snapshot_agent(site: Monitored, age: timedelta) -> Iterator[None]:
    """Runs one whose newest snapshot has this age."""
    folder = site.cluster.folder / f"backups-{age.days}"
    folder.mkdir()
    flags = [f"-http-addr={site.client.http_url}", f"-token={MANAGEMENT}"]
    file = folder / f"consul-{datetime.now(UTC) - age:%Y%m%dT%H%M%SZ}.snap"
    wait_for("a snapshot", lambda: run_command("snapshot", "save", *flags, str(file)).returncode == 0)
    command = [*PYCONSUL, "snapshot", "agent", *flags, "-interval=1000h", f"-local-path={folder}"]
    with running(command, site.cluster.folder / "snapshots.log"):
        yield


def retire_backups(site: Monitored) -> None:
    """As the runbook says."""
    site.client.request("PUT", "/v1/agent/service/deregister/consul-snapshot")
    wait_for("the service is gone", lambda: not call_api(site.client, "GET", "/v1/catalog/service/consul-snapshot"))
    wait_for("the key is deleted", lambda: call_api(site.client, "DELETE", "/v1/kv/consul-snapshot/last-backup"))


def stopped_backups(site: Monitored) -> Fault:
    retire_backups(site)
    with snapshot_agent(site, timedelta(days=2)):
        wait_for("the age is reported", lambda: ask(site.address, "consul_snapshot_age_seconds > 86400"))
    yield None
    retire_backups(site)


def killed_agent(site: Monitored) -> Fault:
    """Its alert lasts, so it comes before the other faults that kill an agent."""
    site.client.kill9()
    site.client.start()
    yield None


def small_quota(site: Monitored) -> Fault:
    for agent in site.cluster.agents:
        configure(agent, quota=1)
    yield None
    for agent in site.cluster.agents:
        configure(agent)
    put(site.client, "/v1/kv/after-the-quota")


def few_descriptors(site: Monitored) -> Fault:
    pid = site.client.pid
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)

    def lower_limit() -> None:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (len(list(Path(f"/proc/{pid}/fd").iterdir())) + 4, limits[1]))

    yield lower_limit
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)


def slow_disks(site: Monitored) -> Fault:
    markers = [agent.data_dir / HANG for agent in site.cluster.agents]

    def write_slowly() -> None:
        for marker in markers:
            marker.touch()
        with suppress(OSError):
            site.client.request("PUT", "/v1/kv/slow", b"x", timeout_s=1.5)
        for marker in markers:
            marker.unlink()

    yield write_slowly


def hung_disk(site: Monitored) -> Fault:
    marker = site.cluster.followers()[0].data_dir / HANG
    marker.touch()
    put(site.client, "/v1/kv/hung")
    yield None
    marker.unlink()


def lost_write(site: Monitored, *, repair: bool = False) -> Fault:
    faulty, other = site.cluster.followers()
    configure(faulty, repair=repair)
    put(faulty, "/v1/agent/reload")  # unlike the signal, this waits for the new setting
    put(other, f"/v1/kv/dropped/{faulty.data_dir.name}", repair)

    def until_verified(status: str) -> None:
        wait_for(f"the state {status}", lambda: call_api(other, "PUT", VERIFY)["Status"] == status, DEADLINE_SECONDS)

    if repair:
        yield lambda: call_api(other, "PUT", VERIFY)
    else:
        until_verified("differs")
        yield None
        configure(faulty, repair=True)
    until_verified("agrees")


def repaired_write(site: Monitored) -> Fault:
    return lost_write(site, repair=True)


def elections(site: Monitored) -> Fault:
    yield lambda: site.cluster.leader().request("POST", "/v1/operator/raft/transfer-leader")


def dead_follower(site: Monitored) -> Fault:
    dead, other = site.cluster.followers()
    dead.kill9()
    yield None
    wait_for("doctor names it", lambda: f"1. The server {dead.name} " in doctor(other), DEADLINE_SECONDS)
    dead.start()


def lost_quorum(site: Monitored) -> Fault:
    survivor, *dead = site.cluster.agents
    for agent in dead:
        agent.kill9()
    yield None
    wait_for("doctor counts one server", lambda: "There is no leader. 1 of 3 servers" in doctor(survivor))
    health = survivor.request("GET", "/v1/operator/autopilot/health?stale")
    assert (health.status, len(health.json()["Servers"])) == (429, 3)
    for agent in dead:
        agent.start()


def doctor(agent: AgentProcess) -> str:
    return run_command("doctor", f"-token={MANAGEMENT}", address=agent.address).stdout


FAULTS: dict[Callable[[Monitored], Fault], set[str]] = {
    deleted_token: {"AgentCannotSync"},
    stopped_backups: {"BackupOverdue"},
    old_certificate: {"CertificateExpiring"},
    small_quota: {"CapacityLow", "GrowthRefused"},
    few_descriptors: {"OpenFilesNearLimit"},
    hung_disk: {"ServerSick"},
    repaired_write: {"StateRepaired"},
    lost_write: {"StateDiffers"},
    killed_agent: {"AgentCrashed"},
    dead_follower: {"AgentDown", "ServerUnhealthy", "NoFailureTolerance"},
    slow_disks: {"SlowWrites"},
    elections: {"LeaderFlapping"},
    lost_quorum: {"NoLeader"},
}


def test_each_rule_has_a_fault_that_sets_it_off() -> None:
    assert sorted(alert for alerts in FAULTS.values() for alert in alerts) == sorted(ALERTS)
    assert len(ALERTS) == RULES.count("alert:")


def test_each_rule_names_a_section_of_the_runbook_which_shows_the_critical_ones_in_bold() -> None:
    runbook = (ROOT / "docs/operate/runbook.md").read_text()
    titles = re.findall(r"(?m)^## (.+)", runbook)
    sections = re.findall(r"runbook: docs/operate/runbook.md#(\S+)", RULES)
    assert set(sections) <= {title.lower().replace(" ", "-") for title in titles}
    severities = zip(ALERTS, re.findall(r"severity: (\w+)", RULES), strict=True)
    critical = {alert for alert, severity in severities if severity == "critical"}
    assert set(re.findall(r"\*\*`Pyconsul(\w+)`\*\*", runbook)) == critical


@pytest.mark.slow
def test_no_rule_fires_on_a_healthy_cluster(site: Monitored) -> None:
    """A busy machine causes real faults, such as slow writes. So this waits for a quiet period with all inputs."""
    inputs = set(re.findall(r"\b(?:consul|process)_\w+", RULES))
    has_inputs = " and ".join(f"count({name} offset 4s)" for name in inputs)
    quiet = (
        f"absent_over_time(ALERTS[3s]) and sum(rate(consul_raft_commitTime_count[20s] offset 2s)) > 0 and {has_inputs}"
    )

    def is_quiet() -> bool:
        if not ask(site.address, "changes(consul_raft_commitTime_count[10s]) > 0"):
            site.client.kv_put("healthy", b"x")
        assert not site.alerts()
        return bool(ask(site.address, quiet))

    with snapshot_agent(site, timedelta(hours=1)):
        site.until_healthy()
        put(site.client, VERIFY)
        wait_for("no alert is pending or firing", is_quiet, DEADLINE_SECONDS)


@pytest.mark.slow
def test_each_query_of_the_dashboard_returns_numbers(site: Monitored) -> None:
    (variable,) = (each for each in DASHBOARD["templating"]["list"] if each["name"] == "job")
    ((metric, label),) = re.findall(r"label_values\((\w+), (\w+)\)", variable["query"])
    job = wait_for("the variable has a value", lambda: ask(site.address, metric))[0]["metric"][label]
    missing = [target for panel in DASHBOARD["panels"] if panel["type"] != "row" for target in panel["targets"]]

    def has_numbers(target: dict[str, str]) -> bool:
        found = ask(site.address, target["expr"].replace("$job", job).replace("$__rate_interval", "1m"))
        labels = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))
        return bool(found) and all(each["value"][1] != "NaN" and labels <= set(each["metric"]) for each in found)

    def all_have_numbers() -> bool:
        site.client.kv_put("dashboard", b"x")
        missing[:] = [target for target in missing if not has_numbers(target)]
        assert not missing
        return True

    wait_for("each query has numbers", all_have_numbers, DEADLINE_SECONDS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault",
    marked(
        FAULTS,
        consensus=[lost_quorum, repaired_write, lost_write],
        storage=[hung_disk, stopped_backups],
        access_control=[deleted_token],
    ),
)
def test_a_fault_fires_its_alerts(site: Monitored, fault: Callable[[Monitored], Fault]) -> None:
    expected = FAULTS[fault]
    site.until_healthy()
    wait_for(f"{expected} are inactive", lambda: not expected & site.alerts(), DEADLINE_SECONDS)
    steps = fault(site)
    repeat = next(steps)

    def are_firing() -> bool:
        if repeat is not None:
            repeat()
        assert expected <= site.alerts("firing")
        return True

    try:
        wait_for(f"{expected} fire", are_firing, DEADLINE_SECONDS)
    finally:
        next(steps, None)
