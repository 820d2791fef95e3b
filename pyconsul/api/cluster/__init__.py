"""Endpoints for operators: status, Raft peers, autopilot, the keyring, snapshots. Each module exports ``ROUTES``."""
