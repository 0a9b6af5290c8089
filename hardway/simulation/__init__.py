"""Runs a whole cluster in one process, so that any failure can be replayed from its seed. See DESIGN.md."""
