"""Shows the record of a run as one HTML page. Pure."""
