"""`python -m etcdlite.etcdutl snapshot restore ...`."""

import sys

from etcdlite.etcdutl.app import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
