"""Dynamic resource allocation on the node: drivers prepare the devices that the scheduler has chosen."""
