"""Encoders and parsers: JSON, HCL, protobuf, filter expressions, and Go's formats for flags, numbers and times. No IO.

Each module is its own interface. Errors have Go's wording where clients and scripts see them. ``fields`` describes
records as tables of fields; ``filters`` compiles filter expressions against such tables.
"""
