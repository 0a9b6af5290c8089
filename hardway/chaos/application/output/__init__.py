"""Shows verdicts as text, JSON, HTML, JUnit and SARIF, and as a first configuration file."""
