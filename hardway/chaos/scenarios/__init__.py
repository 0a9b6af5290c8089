"""The built-in scenarios, and the code that parses, runs and records a scenario."""
