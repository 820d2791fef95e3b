"""Module paths of earlier releases, for programs that import them. Nothing is defined here."""
