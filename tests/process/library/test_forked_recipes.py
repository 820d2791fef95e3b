"""What a forked child may do with the locks, recipes and servers that it has inherited."""

import subprocess
import sys
import threading

import pytest

from pyconsul import testing
from tests.kit.processes import AddressBlock

pytestmark = pytest.mark.consensus

PRELUDE = """
import asyncio, logging, os, signal, sys, threading, time, pyconsul
from pyconsul import testing
from pyconsul.testing.processes import wait_for
client, parent = pyconsul.Client(sys.argv[1]), os.getpid()

def in_child(work=lambda: None, end=sys.exit):
    '''By default the child leaves all blocks, as a worker of gunicorn does.'''
    if not (child := os.fork()):
        signal.alarm(60)
        work()
        end(0)
    assert os.waitpid(child, 0)[1] == 0

def fork_in_c():
    '''Like uWSGI, without the client's hooks. A real fork in C may leave the child waiting for the GIL.'''
    from pyconsul.client import inheritance, recipes
    inheritance._inheritances.clear(), recipes.instance_file._instances.clear()
    return os.fork()

def outlive(process):
    wait_for("the parent has ended", lambda: os.getppid() != process)

def detach():
    if os.fork():
        os._exit(0)
    os.setsid()
    if os.fork():
        os._exit(0)

def left_over():
    holders = [each.key for each in client.kv.list("") if each.session]
    return [*holders, *client.request("GET", "/v1/session/list").json(), *client.services.find("shop")]
"""


@pytest.fixture
def program(tmp_path):
    """Runs code beside a server, and returns the lines that it and its descendants have logged."""
    with testing.server() as server:

        def run(code, *arguments):
            command = ["env", f"TMPDIR={tmp_path}", sys.executable, "-W", "ignore::DeprecationWarning", "-c"]
            command += [PRELUDE + code, server.address, *arguments]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
            try:
                threading.Thread(target=process.wait).start()  # at once, as a shell does: a zombie may count as running
                _, logged = process.communicate(timeout=100)
            finally:
                process.kill()
            assert process.returncode == 0, logged
            return logged.splitlines()

        yield run


def test_a_child_exiting_inherited_contexts_leaves_the_parents_locks_and_connections_intact(program):
    logged = program("""
def lead(leadership):
    in_child()
    assert lock.held and semaphore.held and session.alive and key.held and leadership.held
    assert len(client.request("GET", "/v1/session/list").json()) == 5 and election.leader()
    assert client.kv.entry("lock").session and client.services.find("shop")
    client.kv["app/a"] = "1"
    assert next(events).keys and next(filter(None, view.watch()))
    election.cancel()

election, events = client.election("leader"), client.follow("app/")
next(events)
with (
    client, client.lock("lock") as lock, client.semaphore("semaphore", 2) as semaphore, client.session() as session,
    client.ephemeral_key("key") as key, client.services.registered("shop"), client.kv_view("app/") as view,
):
    election.campaign(lead)
assert not client.request("GET", "/v1/session/list").json() and not client.services.find("shop")
""")
    assert logged == []


def test_a_child_does_not_hold_inherited_locks_and_warns_once_for_each(program):
    logged = program("""
def use():
    assert not any([lock.held, lock.held, key.held, key.held, session.alive])
    lock.release(), session.end()
    assert not lock.acquire(0)

def lead(leadership):
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0 and election.leader()
        election.cancel()
    else:
        leadership.sleep()

with client.lock("lock") as lock, client.ephemeral_key("key") as key, client.session("own") as session:
    with lock._twin._changing:
        in_child(use, os._exit)
    assert len(client.request("GET", "/v1/session/list").json()) == 3
election = client.election("leader")
election.campaign(lead)
""")
    names = [line.split('"')[1] for line in logged if "from which this one was forked" in line]
    assert names == ["lock lock", "ephemeral key key", "own", "election leader"] and len(logged) == 4


def test_an_inherited_kv_view_is_current_at_the_first_read_in_a_child_and_a_grandchild(program):
    logged = program("""
from pyconsul.client.recipes import views
views.RELOAD_S = 60

def use(generations):
    client.kv["a"] = f"before {generations}"
    assert view.value["a"].text == f"before {generations}"
    if generations:
        with view._twin._changing.get():
            in_child(lambda: use(generations - 1), os._exit)
    client.kv["a"] = "after"
    next(value for value in view.watch() if value["a"].text == "after")

with client.kv_view("") as view:
    in_child(lambda: use(1))
    next(value for value in view.watch() if value and value["a"].text == "after")
""")
    assert logged == []


def test_a_child_that_is_forked_inside_a_watch_gets_later_changes(program):
    logged = program("""
def go_on():
    client.kv["a"] = "after"
    next(value for value in values if value)

with client.kv_view("") as view:
    values = view.watch()
    assert not next(values)
    in_child(go_on)
""")
    assert logged == []


def test_a_kv_view_forked_mid_update_is_consistent_and_does_not_block_in_an_outage(program):
    program("""
from pyconsul.client.recipes import views
views.RELOAD_S = views.RELOAD_IN_OUTAGE_S = 600
logging.disable()  # CPython leaves stderr locked in a child that is forked while another thread writes to it

def use():
    assert set(view.value) == {"a", "b"}
    view.wait(0.3)

with testing.server() as server:
    server.client.kv["a"] = "1"
    view = pyconsul.Client(server.address, retry_s=0).kv_view("").__enter__()
view._twin._applying = [("a", view.value["a"]), ("b", view.value["a"])]  # the thread is in the middle of these
in_child(use)
""")


@pytest.mark.parametrize("agent", ["streams", "has no streams"])
def test_a_child_downloads_a_view_only_if_it_has_changed(program, agent):
    code = """
from pyconsul.client.recipes import views
from pyconsul.client.threads import ThreadTransport
views.RELOAD_S = 600
replace, downloads = views.AsyncView._replace, []
views.AsyncView._replace = lambda *arguments: (downloads.append(os.getpid()), replace(*arguments))
if sys.argv[2] != "streams":
    def refuse(*_):
        raise pyconsul.StatusError(404, b"")
    ThreadTransport.open = refuse

def read():
    assert view.value["a/1"].text == "1" and len(shops.value) == 1 and os.getpid() not in downloads
    client.kv["a/1"] = "2"
    wait_for("it follows", lambda: view.value["a/1"].text == "2")

def change():
    del client.kv["a/2"]
    client.services.deregister("shop")
    assert list(view.value) == ["a/1"] and not shops.value

client.kv["a/1"] = client.kv["a/2"] = "1"
client.services.register("shop")
with client.kv_view("a/") as view, client.service_view("shop") as shops:
    client.kv["other"] = "1"
    in_child(read, os._exit)
    in_child(change, os._exit)
    for value in "3456789":
        client.kv["a/1"] = value
        in_child(lambda: os._exit(view.value["a/1"].text != value))
"""
    assert program(code, agent) == []


@pytest.mark.parametrize("agent", ["is back", "hangs"])
def test_a_child_tries_briefly_to_reload_a_view_whose_parent_has_lost_its_agent(program, agent):
    code = """
from pyconsul.client.recipes import views
from pyconsul.client.threads import ThreadTransport
views.RELOAD_S = 600
if is_back := sys.argv[2] == "is back":
    views.RELOAD_IN_OUTAGE_S = 600
connect, attempts = ThreadTransport.open, []
logging.disable()  # a fork while the view's thread logs the outage would leave stderr locked

async def only_for_the_child(*arguments):
    if os.getpid() == parent:
        attempts.append(1)
        raise pyconsul.RequestError("no answer")
    time.sleep(0 if is_back else 600)
    return await connect(*arguments)

with client.kv_view("") as view:
    ThreadTransport.open = only_for_the_child
    for connection in list(view._twin._helper._transport._busy):
        connection.abort()
    wait_for("it has lost the agent", lambda: attempts)
    client.kv["a"] = "1"
    if not is_back:
        ThreadTransport.request = only_for_the_child
    in_child(lambda: os._exit(("a" in view.value) != is_back))
"""
    program(code, agent)


def test_an_inherited_stream_resumes_without_taking_the_events_of_the_parent(program):
    program("""
events = client.follow("")
next(events)
client.kv["a"] = "1"
in_child(lambda: os._exit(next(events).keys[0][0] != "a"))
assert next(events).keys[0][0] == "a"
""")


def test_an_inherited_async_client_works_in_a_child_but_its_kv_views_raise(program):
    logged = program("""
async def use(client, lock, view):
    try:
        view.value
    except RuntimeError:
        await client.kv.put("a", "from the child")
    for block in (view, lock, client):
        await block.__aexit__(None)

async def main():
    async with pyconsul.AsyncClient(sys.argv[1]) as client, client.lock("lock") as lock, client.kv_view("a") as view:
        in_child(lambda: asyncio.run(use(client, lock, view)), os._exit)
        assert await client.kv.get("a") and (await client.kv.entry("lock")).session
        async for value in view.watch():
            if value:
                break

asyncio.run(main())
""")
    assert logged == []


def test_the_orphan_of_a_killed_worker_does_not_keep_its_instance_registered(program):
    program("""
reader, writer = os.pipe()
ready, told = os.pipe()

def die():
    client.services.registered("shop").__enter__()
    if not os.fork():
        os.close(writer), os.write(told, b"!"), os.read(reader, 1)

with client.services.registered("shop"):
    in_child(die, os._exit)
    os.read(ready, 1)
assert not client.services.find("shop")
""")


@pytest.mark.parametrize("fork", ["os.fork", "fork_in_c"])
def test_a_process_restores_its_own_registration_of_a_shared_service_when_the_other_process_dies_leaving_a_child(
    program, fork
):
    program(f"""
reader, writer = os.pipe()

def die():
    client.services.registered("shop", id="shop", port=81).__enter__()
    if not {fork}():
        os.close(writer), os.read(reader, 1), os._exit(0)
    assert client.services.find("shop")[0].port == 81

with client.services.registered("shop", id="shop", port=80, ttl_s=3600):
    in_child(die, os._exit)
    wait_for("it takes over", lambda: client.services.find("shop")[0].port == 80)
""")


def test_a_daemonized_process_releases_inherited_locks_sessions_and_services_on_exit(program):
    logged = program("""
from pyconsul.client import inheritance
inheritance.DETACH_S = inheritance.OWNER_EXIT_S = 60
with (
    client.lock("lock", ttl_s=3600), client.semaphore("semaphore", 2), client.session(), client.ephemeral_key("key"),
    client.services.registered("shop"), client.kv_view(""),
):
    client.election("leader").campaign(lambda _: detach())
    os.system("true"), in_child(end=os._exit)
print(left_over(), client.lock("lock").acquire(0), file=sys.stderr)
""")
    assert logged == ["[] True"]


@pytest.mark.parametrize(("begin", "end"), [("lock('a')", "release"), ("session()", "end")])
def test_a_daemon_waits_for_its_parent_to_exit_before_releasing_a_lock_or_session(program, begin, end):
    logged = program(f"""
from pyconsul.client import inheritance
inheritance.DETACH_S = inheritance.OWNER_EXIT_S = 60
reader, writer = os.pipe()
held = client.{begin}.__enter__()
if os.fork():
    os.read(reader, 1), os._exit(0)
os.setsid()
time.sleep = lambda _: os.write(writer, b"!")
held.{end}()
print(left_over(), file=sys.stderr)
""")
    assert logged == ["[]"]


def test_an_orphan_releases_a_lock_although_its_parents_last_thread_closes_the_pipe_late(program):
    logged = program("""
from pyconsul.client import inheritance
inheritance.DETACH_S = 60
with client.lock("lock"):
    if os.fork():
        os._exit(0)
    outlive(parent)
    is_readable, too_early = inheritance.is_readable, iter([False, False])
    inheritance.is_readable = lambda number: next(too_early, True) and is_readable(number)
print(left_over(), file=sys.stderr)
""")
    assert logged == ["[]"]


def test_a_detached_child_neither_waits_nor_warns_while_its_parent_holds_the_lock(program):
    logged = program("""
from pyconsul.client import inheritance
inheritance.DETACH_S = 600
with client.lock("lock"), client.services.registered("shop"):
    in_child(os.setsid)
    assert len(left_over()) == 3
""")
    assert logged == []


@pytest.mark.parametrize("other", ["None", "detach()"], ids=["an owner", "a daemon"])
def test_a_daemon_does_not_deregister_a_service_that_another_process_still_uses(program, other):
    logged = program(f"""
from pyconsul.client import inheritance
inheritance.DETACH_S = inheritance.OWNER_EXIT_S = 60
(entered, enters), (left, leaves) = os.pipe(), os.pipe()
is_first = os.fork()
if is_first and os.fork():  # so that the two are not parent and child
    os._exit(0)
with client.services.registered("shop"):
    if is_first:
        os.read(entered, 1), detach()
    else:
        {other}, os.write(enters, b"!"), os.read(left, 1)
print(len(left_over()), file=sys.stderr, flush=True)
os.write(leaves, b"!")
""")
    assert logged == ["1", "0"]


def test_an_orphan_does_not_repeat_the_cleanup_of_its_parent(program):
    logged = program("""
with client.services.registered("shop"):
    if not os.fork():
        outlive(parent)
        client.services.register("shop")
if os.getpid() != parent:
    print(len(left_over()), file=sys.stderr)
""")
    assert logged == ["1"]


def test_an_asynchronous_daemon_warns_since_it_has_no_event_loop_to_clean_up_on(program):
    (warning,) = program("""
async def main():
    async with pyconsul.AsyncClient(sys.argv[1]) as client, client.lock("lock"):
        detach()
    os._exit(0)

asyncio.run(main())
""")
    assert "after detaching" in warning


def test_locks_registrations_and_views_work_on_a_platform_without_fork_or_fcntl(program):
    logged = program("""
for name in ("fork", "register_at_fork", "getsid", "geteuid", "pread", "pwrite", "O_NOFOLLOW"):
    delattr(os, name)
for name in [name for name in sys.modules if name.startswith("pyconsul.client")]:
    del sys.modules[name]
sys.modules["fcntl"] = None
from pyconsul.client.blocking import Client
with Client(sys.argv[1]) as other, other.lock("lock"), other.services.registered("shop"), other.kv_view("") as view:
    assert len(left_over()) == 3 and view.value
assert not left_over()
""")
    assert logged == []


UNCERTAIN = {
    "its parent has a subprocess": "work(); detach()",
    "it has a subprocess": "detach(); work()",
    "a sibling has closed its files": "os.fork() or close_and_work(); detach()",
    "its child has closed its files": "detach(); os.fork() or close_and_work()",
    "the owner has closed its files": "os.fork() and close_and_work(); detach()",
    "it was forked in C": "fork_in_c() and os._exit(0); outlive(parent)",
    "it has closed its files": "detach(); os.closerange(3, 99); files = [open(os.devnull) for _ in range(20)]",
}


@pytest.mark.parametrize("how", UNCERTAIN)
def test_a_daemon_unsure_whether_other_processes_use_its_lock_keeps_it_and_warns(program, how):
    *warnings, count = program(f"""
from pyconsul.client import inheritance
import subprocess
inheritance.DETACH_S, files = 0.3, []
reader, writer = os.pipe()

def work():
    work.process = subprocess.Popen(["cat"], stdin=reader)

def close_and_work():
    # An owner's threads fail when their sockets are closed under them. Only the daemon's output is counted.
    os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
    os.dup2(reader, 0), os.closerange(3, 99), os.read(0, 1), os._exit(0)

with client.lock("lock"), client.services.registered("shop"):
    {UNCERTAIN[how]}
for file in files:
    file.read()
inherited, client = client, pyconsul.Client(sys.argv[1])
print(len(left_over()), file=sys.stderr, flush=True)
os._exit(0)
""")
    assert count == "3" and len(warnings) == 2 and all("after detaching" in line for line in warnings)


def test_a_fork_opens_a_bounded_number_of_descriptors_for_many_registrations(program):
    program("""
from contextlib import ExitStack
from pyconsul.client import inheritance
inheritance.PIPES_MAX = 2
with ExitStack() as blocks:
    for number in range(10):
        blocks.enter_context(client.services.registered(f"shop{number}", port=80))
    before = len(os.listdir("/dev/fd"))
    in_child()
    assert len(os.listdir("/dev/fd")) - before <= 4
    assert client.services.find("shop9")
assert not client.services.find("shop9")
""")


@pytest.mark.gate
def test_embedded_servers_keep_running_when_a_forked_child_exits_their_contexts(program, tmp_path):
    with AddressBlock() as block:
        program(
            """
def use():
    assert server.wait()
    try:
        memory.advance(1)
    except RuntimeError:
        return
    raise AssertionError("the child has moved the clock")

server = pyconsul.Server(sys.argv[2], bind=sys.argv[3])
with server, testing.server() as memory, testing.cluster(1) as cluster:
    in_child(use)
    assert not server.wait(0) and cluster.servers[0].log
    for each in (server, memory, cluster):
        pyconsul.Client(each.address).kv["a"] = "1"
""",
            tmp_path / "data",
            block.address(1),
        )
