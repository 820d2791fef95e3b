"""The parts of the simulator of whole agents (tests/sim/agent_cluster.py)."""
