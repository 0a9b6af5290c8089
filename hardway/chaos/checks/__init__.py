"""The record of a run (`record.py`), and its checks. `expectations.py` calls them. Pure."""
