"""The testbed of real processes: a cluster on this machine, or on others over ssh."""
