"""Computes a verdict from the record of a run, without any I/O. Start reading at `verdict.py`."""
