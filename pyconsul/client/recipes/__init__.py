"""Long-lived operations that outlast outages: a registered service, an election, an ephemeral key, a live view."""
