"""What a server does only while it is the leader: reconciliation, autopilot, session TTLs, tombstone GC, ACL upkeep.

``duties.LeaderDuties`` starts and cancels all of these duties. ``expiry.Expiry`` and
``timeline_duties.finish_recovery`` also run on followers. The modules ``autopilot``, ``reconcile``, ``session_timers``
and ``lock_delays`` are pure: they do no IO and read no clock.
"""
