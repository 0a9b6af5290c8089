"""The README on newly built Debian systems."""
