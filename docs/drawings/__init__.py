"""Draws the pictures of the labs into docs/images/labs: `python -m docs.drawings`.

The pictures are committed, because a forge shows only files. Their addresses and ports come from the default
topology and from `componentbase.wellknown`. A test fails if a picture differs from what this package draws.
"""
