"""An ordinary day of a fleet: `python -m compat.bench day`."""
