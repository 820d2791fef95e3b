"""Mutation tests: docs/design/mutation-tests.md."""
