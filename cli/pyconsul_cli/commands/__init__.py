"""One module per command, or per group of related commands. Each exports ``COMMANDS``, which ``registry.load``
reads.
"""
