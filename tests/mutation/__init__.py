"""Mutation tests: docs/design/testing.md."""
