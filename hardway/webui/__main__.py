"""`python -m hardway.webui`: the server in the pod of the add-on `40-webui`."""

import sys

from hardway.webui.app import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
