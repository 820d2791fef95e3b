"""Tests on links like those between real hosts, where a message arrives packet by packet."""
