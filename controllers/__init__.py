"""Controllers: one file each, one manager."""

from componentbase import deprecated

deprecated.install()
