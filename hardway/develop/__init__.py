"""Changing a running cluster's code: restarts from the sources on disk, and debugging."""
