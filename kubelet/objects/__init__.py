"""API objects that pods refer to, and the files that are made of them."""
