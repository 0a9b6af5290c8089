"""Writes the pictures."""

from docs.drawings.pictures import FOLDER, draw_all

for name, content in draw_all().items():
    (FOLDER / name).write_text(content)
