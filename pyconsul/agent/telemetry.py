"""The metrics of an agent. At the end of each interval, the gauges are set and the interval is sent to the sinks."""

import asyncio
import logging
import socket
import threading
from collections import deque
from collections.abc import Callable

from pyconsul.agent.gauges import ProcessGauges
from pyconsul.agent.sinks import sinks_of
from pyconsul.config.sections import TelemetryConfig
from pyconsul.logs.loop_watchdog import StallCounter
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import errors_logged
from pyconsul.telemetry.formats import as_dump
from pyconsul.telemetry.metrics import INTERVAL_SECONDS, RECENT_INTERVALS, Interval, Metrics
from pyconsul.telemetry.naming import Naming


def naming_of(config: TelemetryConfig, host: Callable[[], str] = socket.gethostname) -> Naming:
    """Returns the rules for naming and filtering metrics.

    As in Consul, the host name is part of gauge names only if there is a sink, or Prometheus is enabled.
    """
    shared = bool(sinks_of(config)) or config.prometheus_retention_seconds > 0
    return Naming(
        config.metrics_prefix,
        host() if shared and not config.disable_hostname else "",
        config.prefix_filter,
        config.filter_default,
    )


LATE_SECONDS = 0.005


class Telemetry:
    """The agent's registry of metrics (``metrics``), and the loop that sends each interval to the sinks.

    This class sets the gauges of the process. ``stalls`` counts how often the event loop was blocked, and is None
    without a watchdog. ``has_crashed`` says whether the agent's previous run crashed.
    """

    def __init__(
        self, config: TelemetryConfig, clock: Clock, logger: logging.Logger, stalls: StallCounter | None = None,
        has_crashed: bool = False,
    ) -> None:  # fmt: skip
        self.metrics = Metrics(retention_seconds=config.prometheus_retention_seconds)
        self._stalls = stalls
        self._has_crashed = has_crashed
        self._process = ProcessGauges(self.metrics, clock.wall())
        self._clock = clock
        self._logger = logger
        self._sinks = sinks_of(config)
        self._recent: deque[Interval] = deque(maxlen=RECENT_INTERVALS - 1)
        """The latest complete intervals. Together with the current interval, they cover the last minute."""
        self._dumping: threading.Thread | None = None

    def configure(self, config: TelemetryConfig) -> None:
        self.metrics.naming = naming_of(config)

    async def run(self, set_gauges: Callable[[], None]) -> None:
        """Collects and sends the metrics at the end of each interval. ``set_gauges`` sets the agent's other gauges."""
        with self._process:
            self._set_gauges(set_gauges)  # Requests may read the gauges before the first interval is over.
            while True:
                # Sleep slightly past the interval: a timer that fires early would cause an empty interval.
                await asyncio.sleep(INTERVAL_SECONDS - self._clock.wall() % INTERVAL_SECONDS + LATE_SECONDS)
                with errors_logged(self._logger, "failed to collect metrics"):
                    self._set_gauges(set_gauges)
                    await self.end_interval()

    async def end_interval(self) -> None:
        interval = self.metrics.end_interval(self._clock.wall())
        self._recent.append(interval)
        for sink in self._sinks:
            await sink.send(interval, self.metrics.naming, self._logger)

    def dump(self, descriptor: int) -> None:
        """Writes the last minute's complete metrics intervals to a file descriptor, unless a dump is in progress.

        A daemon thread does the writing, so that a pipe that nobody reads cannot delay the exit.
        """
        if self._dumping is None or not self._dumping.is_alive():
            arguments = descriptor, list(self._recent)
            self._dumping = threading.Thread(target=self._write, args=arguments, name="metrics-dump", daemon=True)
            self._dumping.start()

    def _write(self, descriptor: int, intervals: list[Interval]) -> None:
        try:
            lines = [line for interval in intervals for line in as_dump(interval, self.metrics.naming)]
            with open(descriptor, "w", encoding="utf-8", errors="replace", closefd=False) as output:
                output.write("".join(lines))
        except Exception as error:
            self._logger.warning("Failed to write the metrics", extra=pairs(error=error))

    def _set_gauges(self, set_others: Callable[[], None]) -> None:
        self._process.set(self._stalls, self._has_crashed)
        set_others()
