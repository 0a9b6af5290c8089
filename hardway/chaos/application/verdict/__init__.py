"""Turns the record of a run into a verdict. Pure. Start at `verdict.py`."""
