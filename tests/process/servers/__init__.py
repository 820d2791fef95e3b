"""Clusters of servers: membership, operators' actions, partitions and failures."""
