"""Conditions that all servers share: slow disks, long and thin links, crowded hosts."""
