"""The implementations of the commands, with one module per command or group of related commands.

Each module exports ``COMMANDS``, which ``registry.load`` reads.
"""
