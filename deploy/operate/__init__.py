"""Work with a running cluster: inspect it, test it, back it up, resize it."""
