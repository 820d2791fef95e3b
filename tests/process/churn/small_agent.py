"""The program ``pyconsul`` with buffers that are full, and lifetimes that are over, within seconds.

Every object is frozen before the collector sees it, as may happen to any on a large server: each reference cycle leaks.
It writes to the file that the variable CENSUS names: a census at SIGWINCH, and its unreachable cycles at SIGURG.
With PLANT_LEAK, it leaks. With IMPATIENT, it soon closes the connections of silent peers.
"""

import functools
import gc
import logging
import os
import signal
import sys
from pathlib import Path
from unittest.mock import patch

from pyconsul.net.http.settings import ServerSettings
from tests.process.churn.census import write_census, write_cycles

ENTRIES, BYTES, SECONDS = 16, 32 * 1024, 1
LIMITS = {
    "acl.authorizer.CACHED_DECISIONS_MAX": ENTRIES,
    "agent.telemetry.RECENT_INTERVALS": 2,
    "api.acl.tokens.MINUTE": 0,  # the shortest lifetime of a token
    "api.cache.agent_cache.EMPTY_ENTRIES_MAX": ENTRIES,
    "api.cache.agent_cache.ENTRIES_MAX": ENTRIES,
    "api.cache.agent_cache.VITAL_ENTRIES_MAX": ENTRIES,
    "api.cache.cached.REQUESTS_MAX": ENTRIES,
    "api.context.CACHE_BYTES_MAX": BYTES,
    "api.context.LISTS_BYTES_MAX": BYTES,
    "api.feed.event_encoder.CACHE_BYTES_MAX": BYTES,
    "api.keys.audit.CACHE_SIZE": ENTRIES,
    "api.shared_results.BYTES_MAX": BYTES,
    "dns.responder.CACHE_BYTES_MAX": BYTES,
    "dns.search.CACHE_BYTES_MAX": BYTES,
    "local.leaf_certificates.CERTIFICATES_MAX": ENTRIES,
    "rpc.forwarding.ca.ROOT_WAIT_SECONDS": SECONDS,
    "rpc.forwarding.tokens.CACHE_ENTRIES_MAX": 4 * ENTRIES,
    "rpc.forwarding.views.IDLE_SECONDS": SECONDS / 4,
    "rpc.forwarding.views.VIEWS_MAX": ENTRIES,
    "server.leadership.acl_duties.REAP_SECONDS": SECONDS,
    "server.leadership.expiry.TOMBSTONE_GRANULARITY_SECONDS": SECONDS,
    "server.leadership.expiry.TOMBSTONE_SECONDS": SECONDS,
    "server.leadership.history_expiry.GRACE_SECONDS": SECONDS,
    "server.leadership.history_retention.CHECK_SECONDS": SECONDS,
    "server.tokens.AUTHORIZERS_MAX": ENTRIES,
    "server.tokens.CACHE_MAX": 4 * ENTRIES,
    "state.changes.changed_rows.CHANGES_MAX": ENTRIES,
    "state.changes.feed.BUFFER_BYTES_MAX": 4 * BYTES,
    "state.history.key_history.OPEN_MAX": 8 * ENTRIES,
    "state.history.key_history.PAGE_BYTES": BYTES // 2,
    "state.changes.recent_changes.RECENT_BYTES_MAX": BYTES,
    "state.service_names.CACHE_BYTES_MAX": BYTES,
    "telemetry.metrics.RECENT_INTERVALS": 2,
    "telemetry.metrics.RETAINED_MAX": ENTRIES,
}
PATIENCE = {"rpc.forwarding.server_monitor.PATIENCE_SECONDS_MIN": 600, "server.health.own_health.STARVED_SHARE": -1}
"""On an overloaded machine, nobody leaves a slow server: the writes in flight would fail."""
TIMEOUTS = {
    "api.app.ServerSettings": lambda **given: ServerSettings(**given | HTTP_TIMEOUTS),
    "dns.server.IDLE_SECONDS": SECONDS,
    "net.buffer_budget.SECONDS_MAX": SECONDS,
}
HTTP_TIMEOUTS = dict.fromkeys(("header_timeout_s", "body_idle_timeout_s", "write_idle_timeout_s"), SECONDS)


def small_lru_cache(maxsize=128, typed=False, lru_cache=functools.lru_cache):
    return lru_cache(min(maxsize, 4 * ENTRIES) if isinstance(maxsize, int) else maxsize, typed)


def import_lazy_modules():
    """Imports now what an agent imports in a thread after its start.

    On a busy machine, that thread may outlast a test's first look at the agent. The objects and reference cycles that
    the imports leave once would then count as a leak.
    """
    from pyconsul.agent.process.lazy_modules import LARGE, OF_ALL_AGENTS, OF_SERVERS
    from pyconsul.system.lazy_import import preload

    preload([*OF_ALL_AGENTS, *OF_SERVERS, *LARGE, "aiohttp", "jwt"], logging.getLogger())


def main():
    from pyconsul.system.clock import GracePeriod

    functools.lru_cache = small_lru_cache  # before the modules that use it are imported
    GracePeriod.__init__.__defaults__ = (SECONDS,)
    for name, value in (LIMITS | PATIENCE | (TIMEOUTS if os.environ.get("IMPATIENT") else {})).items():
        patch(f"pyconsul.{name}", value).start()
    import_lazy_modules()
    gc.callbacks.append(lambda *_: gc.freeze())
    if os.environ.get("PLANT_LEAK"):
        patch("pyconsul.server.leadership.lock_delays.LockDelays._expire", lambda *_: None).start()
    signal.signal(signal.SIGWINCH, lambda *_: write_census(Path(os.environ["CENSUS"])))
    signal.signal(signal.SIGURG, lambda *_: write_cycles(Path(os.environ["CENSUS"])))
    from pyconsul_cli.main import main as run

    return run()


if __name__ == "__main__":
    sys.exit(main())
