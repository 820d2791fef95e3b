"""Delivers the change feed to subscribers of any wire format. The interface: ``publisher`` and ``subscriber``."""
