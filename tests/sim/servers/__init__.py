"""The parts of the simulator of whole servers. ``tests.sim.server_cluster`` runs it."""
