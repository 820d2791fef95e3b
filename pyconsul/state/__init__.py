"""The replicated state store, in memory: tables, indexes and watches. No IO and no clock.

The interface is ``store.Store``: readers use its tables, and ``Store.watches`` for blocking queries. Writes go through
``fsm``, the Raft state machine. ``archive`` converts the store to and from Consul's snapshot archives, ``history`` is
the key history, ``changes`` the change feed, and ``cache`` holds values derived from the state.
"""
