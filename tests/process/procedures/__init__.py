"""The manual's procedures for a live cluster, run from their pages while a program uses it (bystander.py)."""
