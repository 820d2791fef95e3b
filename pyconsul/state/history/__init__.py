"""The key history: earlier values of keys. ``key_history`` records them, and ``reader`` reads them."""
