"""Runs scenarios on a testbed: starts the load, follows the steps, and records what happens."""
