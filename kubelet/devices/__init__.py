"""Device plugins: GPUs and other devices that pods request as extended resources."""
