"""Checks the literal keys of the checkout in the working directory."""

import sys
from pathlib import Path

from tests.fieldnames import literals

findings = literals.check(literals.read_product(Path()), literals.read_others())
for finding in findings:
    print(finding)
if findings:
    sys.exit("If such a key is right, and belongs to another format, add it to tests/fieldnames/others.toml.")
