"""What a reload of the configuration changes, and what it leaves alone. The agents run in the test's process."""
