"""The tests of pyconsul. docs/design/ci.md describes their layout."""
