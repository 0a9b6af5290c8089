"""Starts, shares and ends the daemons of a test API."""
