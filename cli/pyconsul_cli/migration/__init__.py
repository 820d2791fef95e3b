"""``pyconsul migrate``: moves data between two running clusters, of Consul or pyconsul.

The entry points: ``live.copy`` replicates the keys, ``by_snapshot.move`` moves the whole state, ``cutover.cut_over``
moves the state with the client agents, and ``server_config.print_config`` derives the new servers' configuration.
"""
