"""Checks what a run has recorded. `expectations.py` calls the others."""
