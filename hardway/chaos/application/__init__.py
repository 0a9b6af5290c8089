"""`hardway chaos run -f`: a scenario with the user's manifests as its load. DESIGN.md has the parts."""
