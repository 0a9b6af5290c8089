"""`hardway lab check` follows a lab's page, and names the first step that is not done or does not work."""
