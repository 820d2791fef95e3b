"""Real agents under floods, with much data or many readers, and at their limits."""
