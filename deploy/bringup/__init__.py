"""Starts a cluster, changes it while it runs, and ends it."""
