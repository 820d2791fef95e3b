"""What a server does only while it is the leader: reconciliation, autopilot, session TTLs, tombstone GC, ACL upkeep.

The interface: ``duties.LeaderDuties`` starts and cancels all of it; ``expiry.Expiry`` also runs on followers.
``autopilot``, ``reconcile``, ``session_timers`` and ``lock_delays`` are pure.
"""
