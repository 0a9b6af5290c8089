"""The built-in scenarios, and their parser."""
