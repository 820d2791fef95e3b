"""Both beside each other: their programs share locks, and their servers do not take each other for peers."""

import os
import subprocess
from collections.abc import Callable

import pytest

from pyconsul.client.blocking import Client
from tests.kit.processes import PYCONSUL, AgentProcess

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


@pytest.mark.consensus
@pytest.mark.parametrize("real", [True, False], ids=["at Consul", "at ours"])
def test_python_client_locks_and_semaphores_block_the_consul_and_pyconsul_lock_commands(
    start: Callable[..., AgentProcess], consul: str, real: bool
) -> None:
    server = start(real=real)
    environment = {**os.environ, "CONSUL_HTTP_ADDR": server.http_url, "CONSUL_HTTP_TOKEN": server.token}

    def gets(program: tuple[str, ...], *limit: str) -> bool:
        command = [*program, "lock", "-timeout=2s", *limit, "job", "true"]
        return subprocess.run(command, env=environment, capture_output=True, check=False).returncode == 0

    with Client(server.http_url, server.token) as client:
        for program in ((consul,), PYCONSUL):
            with client.command_lock("job"):
                assert not gets(program)
            assert gets(program)
            with client.semaphore("job", 2), client.semaphore("job", 2) as second:
                assert not gets(program, "-n=2")
                second.release()
                assert gets(program, "-n=2")
            client.kv.delete_all("job")


def test_consul_and_pyconsul_servers_refuse_to_join_each_other(start: Callable[..., AgentProcess]) -> None:
    theirs, ours = start(real=True), start()
    for one, other in ((theirs, ours), (ours, theirs)):
        answer = one.request("PUT", f"/v1/agent/join/{other.address}")
        assert answer.status == 500, answer
    assert list(theirs.members()) == [theirs.name] and list(ours.members()) == [ours.name]
