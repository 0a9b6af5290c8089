"""Explains a test: its requests, its objects, and what it has left behind."""
