"""A simulated operator, who changes a cluster of whole agents and makes mistakes (tests/sim/operator_cluster.py)."""
