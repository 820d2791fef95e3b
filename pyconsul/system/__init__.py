"""Helpers around the operating system and asyncio, for all other packages. Nothing here knows Consul's data.

Each module is its own interface:

- Scheduling: ``clock`` (injected time and randomness), ``tasks``, ``time_slices``, ``fair_timers``, ``work_thread``,
  ``gil``, ``lazy_import``.
- The operating system: ``descriptors``, ``processes``, ``shell``, ``oserrors``, ``text_files``, ``pem``.
- Diagnostics: ``log`` (key-value pairs), ``log_throttle``, ``invariant``.
"""
