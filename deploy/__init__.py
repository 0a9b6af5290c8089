"""Brings clusters up and takes them down."""

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
"""The folder that has all rooms: a checkout, or a part of the installed package."""
