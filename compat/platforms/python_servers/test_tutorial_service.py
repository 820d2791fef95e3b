"""The service of docs/tutorial/python-deployment.md, with the page's policy, through reloads and deaths of workers."""

import http.client
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import pyconsul
from compat import downloads
from tests.kit.processes import MANAGEMENT, Cluster, acl_flags, new_token, request, running, wait_for, wait_for_log
from tests.support.paths import ROOT
from tests.support.reader import blocks_in
from tests.support.shown_output import assert_shown, commands_with_output, wait_until_shown
from tests.support.soak import scaled

PAGE = ROOT / "docs/tutorial/python-deployment.md"
FILES = dict(re.findall(r'^```\w+ title="(.+?)"\n(.*?)^```', PAGE.read_text(), re.DOTALL | re.MULTILINE))
GUNICORN = ["-m", "gunicorn", "shop:app"]
UWSGI = ["-c", "import pyuwsgi; pyuwsgi.run()", "--ini=uwsgi.ini", f"--binary-path={sys.executable}"]
SERVERS = {
    "gunicorn": GUNICORN,
    "gunicorn --preload --max-requests": [*GUNICORN, "--preload", "--max-requests=40"],
    "uvicorn": ["serve.py"],
    "uWSGI": UWSGI,
}
MORE_SERVERS = {
    "gunicorn --preload": [*GUNICORN, "--preload"],
    "gunicorn --max-requests": [*GUNICORN, "--max-requests=200"],
}
SETTING = "shop/settings/round"
BUSY = """
import shop, time

def app(environ, start_response):
    if environ["PATH_INFO"] == "/busy":
        print("is busy", flush=True)
        while not os.path.exists("go"):
            time.sleep(0.01)
    return shop.app(environ, start_response)
"""


@pytest.fixture
def agent(tmp_path):
    with Cluster(tmp_path, size=1, extra=acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        # As on the page, the shop has a setting before it starts.
        assert cluster.agents[0].request("PUT", "/v1/kv/shop/settings/currency", b"EUR").status == 200
        yield cluster.agents[0]


class Observers:
    """Users who ask for pages, and a stream that sees every change of the service."""

    def __init__(self, stack, client, address):
        self.pages, self.statuses = [], []
        self._ended = threading.Event()
        pool = stack.enter_context(ThreadPoolExecutor(3))
        stack.callback(client.close)
        stack.callback(self._ended.set)
        events = client.follow(services="shop")
        self.tasks = [pool.submit(self._follow, events), *(pool.submit(self._ask, address) for _ in range(2))]

    def _follow(self, events):
        for event in events:
            self.statuses += [each.instance and each.instance.status for each in event.instances]

    def _ask(self, address):
        while not self._ended.wait(0.02):
            asked = time.monotonic()
            with suppress(OSError, http.client.HTTPException):  # a worker that is killed drops its request
                page = request(address, "GET", "/", port=8000).json()
                self.pages.append((asked, page["worker"], int(page["settings"]["round"])))

    def workers(self, since, number):
        """Those that have answered the last requests, if all of them have the setting of this round."""
        last = [page for page in self.pages[-10:] if page[0] > since and page[2] == number]
        return {worker for _, worker, _ in last} if len(last) == 10 else None


def install(agent):
    """Writes the page's files, and returns the command for Python."""
    folder = agent.folder
    for name, text in FILES.items():
        (folder / name).write_text(text)
    variables = {"SHOP_ADDRESS": agent.address, "CONSUL_HTTP_ADDR": agent.http_url, "HOME": folder, "TMPDIR": folder}
    variables |= {"CONSUL_HTTP_TOKEN": new_token(agent, "shop", FILES["policy.hcl"])}
    variables |= {"PYTHONPATH": downloads.python_servers()}
    return ["env", "-C", folder, *(f"{name}={value}" for name, value in variables.items()), sys.executable]


def survive(agent, arguments, rounds, kills_leaders):
    """Returns for how many seconds an outdated setting was served at most."""
    folder, command, written = agent.folder, install(agent), []

    def terms():
        return [int(token) for token in re.findall(r"with fencing token (\d+)", (folder / "shop.log").read_text())]

    with ExitStack() as stack:
        client = stack.enter_context(pyconsul.Client(agent.http_url, MANAGEMENT))
        client.kv[SETTING] = "-1"
        election = client.election("shop/leader")
        observers = Observers(stack, client, agent.address)
        parent = stack.enter_context(running([*command, *arguments], folder / "shop.log"))
        wait_for("one leads", terms)
        if arguments == UWSGI:  # else a reload may begin with the only worker that has registered
            wait_for("all workers have loaded", lambda: has_loaded(folder / "shop.log"))
        workers = wait_for("the workers answer", lambda: observers.workers(0, -1))
        wait_for("it passes", lambda: "passing" in observers.statuses)
        for number in range(rounds):
            if number % 2 == 0 and arguments == UWSGI:
                os.utime(folder / "wsgi.py", (0, (folder / "wsgi.py").stat().st_mtime + 60))  # it compares seconds
            elif number % 2 == 0:
                parent.send_signal(signal.SIGHUP)
            else:
                leader = None if kills_leaders else wait_for("one leads", election.leader).name.split()[-1]
                for worker in [each for each in workers if str(each) != leader][:1]:
                    with suppress(ProcessLookupError):  # it has served its last request
                        os.kill(worker, signal.SIGKILL)
            client.kv[SETTING] = str(number)
            written.append(time.monotonic())
            if number % 2 == 0:
                wait_for("the workers are replaced", lambda old=workers: not any(map(is_running, old)))
            since = time.monotonic()
            workers = wait_for("all have the setting", lambda at=(since, number): observers.workers(*at))

        reports = len(terms())
        wait_for("one leads", lambda: len(terms()) > reports, 60)
        assert set(observers.statuses[observers.statuses.index("passing") :]) == {"passing"}
        if arguments == UWSGI:
            wait_for("all workers have loaded", lambda: has_loaded(folder / "shop.log"))
        parent.terminate()
        assert parent.wait(60) == 0
        wait_for("it is deregistered", lambda: observers.statuses[-1] is None)
        assert election.leader() is None
    assert [task.result() for task in observers.tasks] == [None] * 3
    assert terms() == sorted(terms())
    assert len(set(terms())) == 1 or "--preload" not in arguments
    assert not re.search("Traceback|for good|was forked|TTL|lazy-apps", (folder / "shop.log").read_text())
    lag = max([0, *(asked - written[seen + 1] for asked, _, seen in observers.pages if seen + 1 < rounds)])
    pages, count = observers.pages, len({worker for _, worker, _ in observers.pages})
    print(f"{len(pages)} pages of {count} workers, {len(set(terms()))} terms, settings outdated for {lag:.3f} s")
    return lag


def has_loaded(log):
    """Whether uWSGI has three live workers with the application. Until then, one may ignore signals."""
    loaded = re.findall(r"pid: (\d+) \(default app\)", log.read_text())
    return sum(map(is_running, loaded)) == 3


def is_running(process):
    return Path(f"/proc/{process}").exists()


def wait_for_output(agent, command, shown):
    """Repeats the command until it prints what the page shows, because workers start and views follow with a delay."""
    variables = {"CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": MANAGEMENT}
    variables |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}

    def prints_it():
        done = subprocess.run(["bash", "-c", command], env=os.environ | variables, capture_output=True, text=True)
        assert_shown(done.stdout + done.stderr, shown, command)
        return done.returncode == 0

    wait_for(f"the output of {command}", prints_it)


@pytest.mark.slow
def test_the_commands_of_the_tutorial_print_what_it_shows(agent):
    """The page starts gunicorn after its first command, and stops it with Ctrl-C before its last."""
    blocks = blocks_in(PAGE.read_text().replace("127.0.0.1", agent.address))
    first, (start, shown_log), *while_running, last = [
        step for block in blocks if block.kind == "sh" for step in commands_with_output(block.text)
    ]
    log = agent.folder / "shop.log"
    wait_for_output(agent, *first)
    with running([*install(agent), "-m", *start.split()], log) as parent:
        wait_until_shown(log, shown_log, start)
        for command, shown in while_running:
            wait_for_output(agent, command, shown)
        parent.send_signal(signal.SIGINT)
        assert parent.wait(60) == 0
    wait_for_output(agent, *last)


@pytest.mark.slow
@pytest.mark.parametrize("server", SERVERS)
def test_tutorial_service_stays_healthy_through_a_reload_and_a_killed_worker(agent, server):
    survive(agent, SERVERS[server], rounds=2, kills_leaders=False)


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 3])
def test_uvicorn_is_listed_only_while_its_port_is_open_through_two_deployments(agent, workers):
    command = [*install(agent), "serve.py"]
    (agent.folder / "serve.py").write_text(FILES["serve.py"].replace("workers=3", f"workers={workers}"))
    with pyconsul.Client(agent.http_url, MANAGEMENT) as client:

        def is_listed():
            """The port must be open between two lookups that both find the instance."""
            before = client.services.find("shop")
            with socket.socket() as probe:
                is_open = probe.connect_ex((agent.address, 8000)) == 0
            after = client.services.find("shop")
            assert is_open or not (before and after)
            return bool(after)

        for _ in range(2):
            with running(command, agent.folder / "shop.log") as parent:
                wait_for("it is listed", is_listed)
                parent.terminate()
                wait_for("it drains", lambda: not is_listed())
                assert request(agent.address, "GET", "/", port=8000).status == 200
                assert parent.wait(60) == 0
            assert client.services.find("shop", passing=False) == []


@pytest.mark.slow
def test_uwsgi_service_survives_a_full_reload_and_on_sigterm_finishes_requests_and_deregisters(
    agent,
):
    command, log = install(agent), agent.folder / "shop.log"
    (agent.folder / "wsgi.py").write_text(FILES["wsgi.py"] + BUSY)

    def worker():
        with suppress(OSError, http.client.HTTPException):
            return request(agent.address, "GET", "/", port=8000).json()["worker"]

    with pyconsul.Client(agent.http_url, MANAGEMENT) as client, running([*command, *UWSGI], log) as master:
        wait_for("all have loaded", lambda: has_loaded(log))
        old = wait_for("a worker answers", worker)
        master.send_signal(signal.SIGHUP)
        wait_for("all are replaced", lambda: not is_running(old) and has_loaded(log) and worker())
        wait_for("it is registered and leads", lambda: client.services.find("shop") and client.kv.get("shop/report"))
        with ThreadPoolExecutor(3) as pool, ExitStack() as stack:
            stack.callback((agent.folder / "go").touch)
            pages = [pool.submit(request, agent.address, "GET", "/busy", port=8000) for _ in range(3)]
            wait_for_log(log, "is busy", count=3)
            master.terminate()
            wait_for_log(log, "graceful shutdown triggered")
        assert master.wait(60) == 0 and all(page.result().json() for page in pages)
        wait_for("it is deregistered", lambda: not client.services.find("shop"))
        assert client.election("shop/leader").leader() is None
    assert not re.search("Traceback|too much time|TTL|lazy-apps", log.read_text())


@pytest.mark.slow
def test_the_client_warns_if_uwsgi_lacks_lazy_apps(agent):
    command, log = install(agent), agent.folder / "shop.log"
    (agent.folder / "uwsgi.ini").write_text(FILES["uwsgi.ini"].replace("lazy-apps=true", ""))
    (agent.folder / "wsgi.py").write_text(FILES["wsgi.py"] + "import shop; shop.settings.wait()")
    with running([*command, *UWSGI], log) as master:  # it never forks, since its workers might hang
        warnings = [re.compile(f"The {subject} .* --lazy-apps") for subject in ("campaign", "registration")]
        wait_for_log(log, *warnings)
        master.kill()


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("server", SERVERS | MORE_SERVERS)
def test_service_serves_fresh_settings_through_repeated_reloads_and_worker_kills(agent, server):
    assert survive(agent, (SERVERS | MORE_SERVERS)[server], rounds=2 * scaled(20), kills_leaders=True) < 2
