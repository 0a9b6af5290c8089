"""The Common Expression Language (CEL) and Kubernetes' libraries for it. See docs/adr/004-cel.md."""
