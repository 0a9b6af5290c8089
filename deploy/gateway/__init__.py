"""Connects a local cluster to the machine it runs on, without changing the machine's network setup."""
