"""Who gets a certificate for an agent (``auto_encrypt``)."""

import asyncio
import logging
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.errors import RpcError
from pyconsul.model.ca import Certificate
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import CERTIFY_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.agent_certificate import (
    CERTIFY_AGENT,
    FIRST_CERTIFICATE_SECONDS_MAX,
    NOT_ALLOWED,
    AutoEncryptHandlers,
    WaitingDialer,
)
from pyconsul.server.tokens import TokenResolver
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import LocalBackend

pytestmark = pytest.mark.access_control


async def sign(node: str, request: str) -> Certificate:
    return Certificate("01", request, f"agent/{node}", "root", 0, 1)


@pytest.mark.parametrize(
    ("allowed", "may_write", "refusal"),
    [(True, True, ""), (True, False, "lacks permission 'node:write' on \"docker1\""), (False, True, NOT_ALLOWED)],
)
async def test_only_an_authorized_agent_gets_a_certificate(allowed: bool, may_write: bool, refusal: str) -> None:
    store = LocalBackend().consensus.store
    resolver = TokenResolver(lambda: store, SystemClock(), "dc1", default=may_write)
    certificates = AutoEncryptHandlers(sign, resolver)
    certificates.is_allowed = allowed
    listener = Listener(logging.getLogger("test"))
    listener.protocols[CERTIFY_PROTOCOL] = certificates.accept
    client = RpcClient(f"127.0.0.1:{await listener.start('127.0.0.1', 0)}", protocol=CERTIFY_PROTOCOL)
    argument = "", "docker1", "a request"
    try:
        if refusal:
            with pytest.raises(RpcError) as caught:
                await client.invoke(CERTIFY_AGENT, argument)
            assert refusal in str(caught.value)
        else:
            assert (await client.invoke(CERTIFY_AGENT, argument)).uri == "agent/docker1"
    finally:
        client.close()
        await certificates.stop()
        await listener.stop()


@pytest.mark.virtual_time
@pytest.mark.parametrize("gets_one", [True, False])
async def test_a_dial_waits_a_bounded_time_for_the_first_auto_encrypt_certificate(
    gets_one: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Dialer, "reach", reach := AsyncMock())
    dialer = WaitingDialer()
    dial = asyncio.create_task(dialer.reach("server:8300", Mock(), ""))
    await asyncio.wait([dial], timeout=FIRST_CERTIFICATE_SECONDS_MAX / 2)
    assert not reach.called
    if gets_one:
        dialer.may_dial.set()
    await asyncio.wait_for(dial, 0.1 if gets_one else FIRST_CERTIFICATE_SECONDS_MAX)
    await asyncio.wait_for(dialer.reach("server:8300", Mock(), ""), 0.1)
    assert reach.call_count == 2
