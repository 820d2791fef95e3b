"""The metrics of an agent. At the end of each interval, all gauges are set and the interval is sent to the sinks."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable

from pyconsul.agent.gauges import ProcessGauges
from pyconsul.agent.sinks import sinks_of
from pyconsul.config.sections import TelemetryConfig
from pyconsul.logs.loop_watchdog import StallCounter
from pyconsul.system.clock import Clock
from pyconsul.system.tasks import errors_logged
from pyconsul.telemetry.metrics import INTERVAL_SECONDS, Metrics
from pyconsul.telemetry.naming import Naming


def naming_of(config: TelemetryConfig, host: Callable[[], str] = socket.gethostname) -> Naming:
    """As in Consul, the host name is part of gauge names only if there is a sink, or Prometheus is enabled."""
    shared = bool(sinks_of(config)) or config.prometheus_retention_seconds > 0
    return Naming(
        config.metrics_prefix,
        host() if shared and not config.disable_hostname else "",
        config.prefix_filter,
        config.filter_default,
    )


LATE_SECONDS = 0.005


class Telemetry:
    """``metrics`` is the agent's registry. ``set_gauges`` sets all gauges but those of the process.

    ``stalls``: how often the event loop was blocked; None without a watchdog.
    """

    def __init__(
        self, config: TelemetryConfig, set_gauges: Callable[[], None], clock: Clock, logger: logging.Logger
    ) -> None:
        self.metrics = Metrics(naming_of(config), config.prometheus_retention_seconds)
        self.stalls: StallCounter | None = None
        self._process = ProcessGauges(self.metrics, clock.wall())
        self._set_others = set_gauges
        self._clock = clock
        self._logger = logger
        self._sinks = sinks_of(config)

    def configure(self, config: TelemetryConfig) -> None:
        self.metrics.naming = naming_of(config)

    async def run(self) -> None:
        """Flushes one interval after the other, until it is cancelled."""
        with self._process:
            self._set_gauges()  # for requests before the first interval is over
            while True:
                # A timer may be a little early, and then there would be an empty interval.
                await asyncio.sleep(INTERVAL_SECONDS - self._clock.wall() % INTERVAL_SECONDS + LATE_SECONDS)
                with errors_logged(self._logger, "failed to collect metrics"):
                    await self.end_interval()

    async def end_interval(self) -> None:
        self._set_gauges()
        interval = self.metrics.end_interval(self._clock.wall())
        for sink in self._sinks:
            await sink.send(interval, self.metrics.naming, self._logger)

    def _set_gauges(self) -> None:
        self._process.set(self.stalls)
        self._set_others()
