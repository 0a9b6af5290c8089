"""Runs a scenario against an application under load, and records what a client sees."""
