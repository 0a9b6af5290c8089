"""Runs the `hardway` command as `python -m hardway`."""

import sys

from hardway.main import main

if __name__ == "__main__":
    sys.exit(main())
