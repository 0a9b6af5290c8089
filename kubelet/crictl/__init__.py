"""A small `crictl`: shows the pods, containers and images of a node, without the API."""
