"""The agent's log: line formats, outputs, and warnings when the event loop was blocked.

The interface: ``agent_log.AgentLog`` with its ``Monitor``s, the levels and formats of ``log_lines``, ``journal`` for
systemd, and ``loop_watchdog.LoopWatchdog``. Code that only logs needs ``system/log.py``, not this package.
"""
