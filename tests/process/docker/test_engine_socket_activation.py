"""A stopped Docker stays stopped, although systemd listens on its socket."""

import asyncio
import shutil
import socket
import subprocess
from contextlib import contextmanager

import pytest

from pyconsul.docker_network.engine_api import EngineApi
from pyconsul.docker_network.overlay.interfaces import EngineUnreachableError
from pyconsul.docker_network.socket_activation import ActivatedSocket

pytestmark = pytest.mark.linux


@contextmanager
def holder(folder, name, listening):
    """A process with this name that has inherited the socket."""
    (folder / name).symlink_to(shutil.which("sh"))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([folder / name, "-c", "echo; read line"], pass_fds=[listening.fileno()], **pipes) as process:
        process.stdout.readline()
        yield process


@pytest.fixture
def listening(tmp_path_factory):
    with socket.socket(socket.AF_UNIX) as made:
        made.bind(str(tmp_path_factory.mktemp("run") / "a socket"))
        made.listen()
        yield made


def test_a_socket_counts_as_a_stopped_docker_only_while_systemd_alone_holds_it(tmp_path, listening):
    (tmp_path / "link").symlink_to(listening.getsockname())
    activated = ActivatedSocket(str(tmp_path / "link"))
    with holder(tmp_path, "systemd", listening):
        with holder(tmp_path, "(cron)", listening), holder(tmp_path, "any-engine", listening) as engine:
            listening.close()
            assert not activated.is_dormant()
            engine.communicate()
            assert activated.is_dormant()
        assert activated.is_dormant()
    assert not activated.is_dormant()


def test_a_socket_that_docker_itself_created_does_not_count_as_a_stopped_docker(listening):
    assert not ActivatedSocket(listening.getsockname()).is_dormant()


async def test_a_request_with_activation_disabled_does_not_socket_activate_a_stopped_docker(tmp_path, listening):
    engine = EngineApi(listening.getsockname(), may_activate=False)
    starting = holder(tmp_path, "systemd", listening)
    await asyncio.to_thread(starting.__enter__)
    listening.close()
    try:
        with pytest.raises(EngineUnreachableError, match="it is stopped"):
            await engine.request("GET", "/networks")
    finally:
        await engine.close()
        await asyncio.to_thread(starting.__exit__, None, None, None)
