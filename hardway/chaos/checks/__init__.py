"""The record of a chaos run (`record.py`), and the checks that `expectations.py` runs on that record.

This package does no I/O.
"""
