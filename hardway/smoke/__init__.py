"""The smoke test, which uses standard clients to check from the outside that each daemon works."""
