"""The commands of `hardway`."""
