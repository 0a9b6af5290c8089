"""Nodes without containers, for tests and measurements."""
