"""Small tools that all rooms of the kubelet use."""
