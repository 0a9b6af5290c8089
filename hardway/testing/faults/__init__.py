"""Faults for one client: a proxy in front of the API, and the calls that direct it."""
