"""What a watch of the configuration does with news: runs a program, or sends an HTTP request."""

from __future__ import annotations

import logging
import os

from pyconsul.agent.watch_plans import Hook, Script
from pyconsul.codec.utf8 import to_text
from pyconsul.local.check_http import reason, verifying
from pyconsul.local.check_script import Output
from pyconsul.local.definitions import OUTPUT_BYTES_MAX
from pyconsul.net.proxy import proxy_for
from pyconsul.system.libraries import load
from pyconsul.system.log import pairs
from pyconsul.system.oserrors import ending
from pyconsul.system.processes import StartError, running


async def handle(handler: Script | Hook, news: bytes, index: int, logger: logging.Logger) -> None:
    """``news``: JSON. Returns when the program or the request has ended. Its failure is logged."""
    if isinstance(handler, Script):
        await _run(handler, news, index, logger)
    else:
        await _send(handler, news, index, logger)


async def _run(script: Script, news: bytes, index: int, logger: logging.Logger) -> None:
    environ = {**os.environ, "CONSUL_INDEX": str(index)}
    words = [environ.get("SHELL") or "/bin/sh", "-c", *script.words] if script.by_shell else list(script.words)
    shown = script.words[0] if script.by_shell else list(script.words)
    output = Output(OUTPUT_BYTES_MAX)
    try:
        async with running(words, output, news, environ) as process:
            why = ending(await process.wait(), " ".join(script.words))
            await output.ended.wait()  # what it has started may keep it open
    except StartError as error:
        why = str(error)
    if why:
        logger.error("Failed to run watch handler", extra=pairs(watch_handler=shown, error=why))
    logger.debug("watch handler output", extra=pairs(watch_handler=shown, output=output.text()))


async def _send(hook: Hook, news: bytes, index: int, logger: logging.Logger) -> None:
    await load("aiohttp")
    import aiohttp

    headers = [("Content-Type", "application/json"), ("X-Consul-Index", str(index)), *hook.headers]
    timeout = aiohttp.ClientTimeout(total=hook.timeout_s)
    context, proxy = await verifying(hook.verifies), proxy_for(hook.url)
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            session.request(hook.method, hook.url, data=news, headers=headers, ssl=context, proxy=proxy) as answer,
        ):
            text = to_text(await answer.content.read(OUTPUT_BYTES_MAX))
    except (aiohttp.ClientError, OSError, ValueError) as error:
        why = "context deadline exceeded" if isinstance(error, TimeoutError) else reason(error)
        logger.error("Failed to invoke http watch handler", extra=pairs(watch=hook.url, error=why))
        return
    shown = pairs(watch=hook.url, status=f"{answer.status} {answer.reason}", output=text)
    if 200 <= answer.status < 300:
        logger.debug("http watch handler output", extra=shown)
    else:
        logger.error("http watch handler failed with output", extra=shown)
