"""The inventory of a cluster: its volumes, their folders, and its keys. DESIGN.md says who uses it."""
