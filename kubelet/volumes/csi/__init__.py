"""Volumes of CSI drivers: registration, attaching, mounting, expansion and usage."""
