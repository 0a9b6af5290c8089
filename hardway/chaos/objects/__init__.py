"""Facts about the objects of an application. Pure.

These functions also get manifests that the API has not validated. There, any field may be missing or null.
"""
