"""The servers that an API server calls, with responses that a seed has damaged."""
