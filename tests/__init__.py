"""The tests of pyconsul. docs/design/testing.md describes their layout."""
