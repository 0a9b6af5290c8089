"""Starts a cluster, changes it while it is running, and stops it."""
