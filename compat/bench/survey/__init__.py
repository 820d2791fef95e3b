"""A survey of many features, by the CPU time of one operation. run.py is its entry point."""
