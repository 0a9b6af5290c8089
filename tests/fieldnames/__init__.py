"""Finds misspelt names of API fields. `make verify` runs both checks.

- `mypy_plugin.py`: on a typed object, `.get("name")` and `"name" in` must name a field of that very type.
- `literals.py`: on any other object, a key must not look like a slip of the pen.

`python -m tests.fieldnames.plant` measures how many misspellings they find.
"""
