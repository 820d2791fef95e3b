"""Other people's client libraries and programs, run against pyconsul."""
