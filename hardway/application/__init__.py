"""Implements `hardway chaos run -f`, which runs a scenario against the user's manifests. See DESIGN.md."""
