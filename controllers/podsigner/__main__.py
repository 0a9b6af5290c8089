"""`python -m controllers.podsigner`."""

import sys

from controllers.podsigner.app import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
