"""A web service that registers itself, joins a group, follows its settings and its peers, and elects a leader.

    python service.py NAME [AGENT ...]

NAME identifies this copy of the service. Each AGENT is the address of an agent; the default is the local one. The
program prints the port on which it listens, and GET / there shows the settings, members and peers that this copy knows.

Start several copies with different names, and stop the leader or restart an agent to see how the others react.
docs/tutorial/python-service.md explains the recipes.
"""

import asyncio
import logging
import signal
import socket
import sys
import time
from contextlib import suppress

from aiohttp import web

import pyconsul
from pyconsul.client import txn

HOST = "127.0.0.1"
LEADER_KEY = "shop/leader"
TTL_S = 10.0


async def lead(client: pyconsul.AsyncClient, leadership: pyconsul.AsyncLeadership) -> None:
    """Does the work that only one copy may do. The campaign cancels this task when the term as leader ends."""
    print("leading", leadership.token, time.monotonic(), flush=True)
    try:
        while True:
            # The check makes the write fail if another copy has become the leader, as when this one was paused.
            fence = txn.check(LEADER_KEY, leadership.token)
            await client.transaction([fence, txn.put("shop/report", f"{leadership.token} {time.ctime()}")])
            await asyncio.sleep(1)
    finally:
        print("stopped", leadership.token, time.monotonic(), flush=True)


async def be_member(client: pyconsul.AsyncClient, name: str) -> None:
    """Keeps this copy in the group. After a crash, this waits for the former key to expire, while the copy serves."""
    async with client.ephemeral_key(f"shop/members/{name}", name, ttl_s=TTL_S) as membership:
        await membership.wait()


async def serve(client: pyconsul.AsyncClient, name: str, listener: socket.socket) -> None:
    port: int = listener.getsockname()[1]
    async with (
        client.kv_view("shop/settings/") as settings,
        client.kv_view("shop/members/") as members,
        client.service_view("shop") as peers,
        client.services.registered("shop", id=name, address=HOST, port=port, ttl_s=TTL_S) as registration,
    ):

        async def show(_request: web.BaseRequest) -> web.Response:
            known = {
                "settings": {key: entry.text for key, entry in settings.value.items()},
                "members": sorted(entry.text for entry in members.value.values()),
                "peers": sorted(instance.id for instance in peers.value),
                "staleness_s": max(view.staleness_s for view in (settings, members, peers)),
            }
            return web.json_response(known)

        runner = web.ServerRunner(web.Server(show))
        await runner.setup()
        try:
            await web.SockSite(runner, listener).start()
            print("listening", HOST, port, flush=True)
            election = client.election(LEADER_KEY, name, ttl_s=TTL_S)
            async with asyncio.TaskGroup() as tasks:  # a refusal, such as that of a revoked token, ends the service
                tasks.create_task(election.campaign(lambda leadership: lead(client, leadership)))
                tasks.create_task(be_member(client, name))
                for recipe in (settings, members, peers, registration):
                    tasks.create_task(recipe.wait())
        finally:
            await runner.cleanup()


async def main(name: str, agents: list[str]) -> None:
    with socket.create_server((HOST, 0)) as listener:
        async with pyconsul.AsyncClient(agents) as client:
            serving = asyncio.create_task(serve(client, name, listener))
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, serving.cancel)
            with suppress(asyncio.CancelledError):
                await serving


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    logging.basicConfig(format="%(asctime)s %(message)s")
    asyncio.run(main(sys.argv[1], sys.argv[2:]))
