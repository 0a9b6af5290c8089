"""Comparisons with the real programs. CONTRIBUTING.md says which harness compares what."""
