"""Authenticators and authorizers, each without a server around it."""
