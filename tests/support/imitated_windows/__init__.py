"""Python as pyconsul finds it on Windows, on Linux: with this folder in ``PYTHONPATH``, also in child processes."""
