"""`python -m controllers.ingress`."""

import sys

from controllers.ingress.app import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
