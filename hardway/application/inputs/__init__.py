"""Reads the manifests and the configuration file."""
