"""The part `fresh`: the README on newly built Debian systems."""
