"""The watches of configuration files: ``plans`` parses them, ``runner`` runs them and calls their ``handlers``."""
