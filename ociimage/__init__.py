"""What a container image is: its names, its platforms, its layouts and its layers."""
