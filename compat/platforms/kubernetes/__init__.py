"""Tests with a real API server of Kubernetes."""
