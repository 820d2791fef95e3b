"""``pyconsul migrate``: moves data between two running clusters, of Consul or pyconsul.

There are three entry points: ``live.copy`` replicates the keys, ``by_snapshot.move`` moves the whole state, and
``cutover.cut_over`` moves the state with the client agents.
"""
