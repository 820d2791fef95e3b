"""Docker's cluster store and the network plugin, without real Docker Engines."""
