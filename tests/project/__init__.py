"""Tests of the project as a whole: its pages, dependencies, release files and test helpers."""
