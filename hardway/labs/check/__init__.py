"""Implements `hardway lab check`, which reports the first step of a lab that is not done or does not work."""
