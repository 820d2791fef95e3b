"""What log entries have changed, for those who follow the state: the change feed, recent changes, changed rows."""
