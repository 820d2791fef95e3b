"""Decides which containers are services, at which address, and whether they are healthy. No IO.

``labels`` reads the declarations, ``locations`` chooses addresses, and ``containers`` combines both with a container's
state. ``planner`` compares the result with what the agent has (``records``), and returns the requests to send.
"""
