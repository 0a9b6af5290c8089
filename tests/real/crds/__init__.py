"""Generated CRDs and objects, sent to our API server and to the real one: `python -m tests.real.crds`."""
