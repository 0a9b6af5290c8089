"""Follows a scenario under load, and records what a client sees."""
