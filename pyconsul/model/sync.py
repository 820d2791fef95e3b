"""How an agent tells others that it cannot sync its services and checks to the catalog."""

SYNC_REFUSED_TAG = "sync_refused"
"""The gossip tag of an agent while the servers refuse one of its changes."""
SYNC_ERROR = "sync_error"
"""The statistic in the section ``agent`` that has the cause. It is missing while there is none."""
