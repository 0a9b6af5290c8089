"""Installs, upgrades and removes an application, as Helm does with a release."""
