"""`hardway backup` and `hardway restore`: a cluster in one file, for a new cluster."""
