"""Renders verdicts as text, JSON, HTML, JUnit and SARIF, and as an initial configuration file."""
