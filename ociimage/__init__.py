"""Container images: their names, platforms, layouts and layers."""
