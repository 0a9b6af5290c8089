"""Runs the operator of a test: its process, its rights and its webhooks."""
