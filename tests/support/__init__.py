"""The helpers that tests of several packages share. CONTRIBUTING.md says which one a new test needs."""
