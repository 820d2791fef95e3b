"""The gossip tag and the statistic by which an agent reports that anti-entropy fails.

They tell others that the agent cannot sync its services and checks to the catalog.
"""

SYNC_REFUSED_TAG = "sync_refused"
"""The gossip tag that an agent sets while the servers refuse one of its changes to the catalog."""
SYNC_ERROR = "sync_error"
"""The key in the ``agent`` section of the statistics that says why the sync fails. It is absent without an error."""
