"""Normalizes and validates config entries, with Consul's error messages.

There is one generator for each kind that can be written. It normalizes the fields of an entry in place, and yields the
errors. Callers stop at the first error, so a generator's later code may rely on its earlier checks.

The interface is ``by_kind.RULES``, and ``references`` for rules that involve other entries.
"""
