"""The Raft state machine (FSM): the commands in the log, applied deterministically on every server.

The interface is ``apply.StateMachine`` and ``commands``. ``since`` and ``required_format`` say which data format a
command needs, ``audit_header`` records who wrote it, and ``state_stream`` is the format of Raft snapshots.
"""
