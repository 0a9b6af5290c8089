"""Each flag of the API server has its effect. See `tests/support/wholedaemon`."""
