"""Saves the state to snapshot archives, and restores it from them."""
