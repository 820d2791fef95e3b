"""Checks the network records that Docker's libnetwork stores in KV for inconsistencies, and computes repairs. No IO.

The interface: ``scan.Scan`` holds the keys at one moment, and ``rules.find_damages`` compares two scans and returns
each ``damage.Damage`` with its repair.
"""
