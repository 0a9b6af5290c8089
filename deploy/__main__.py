"""`python -m deploy` is `hardway`."""

import gc
import sys

if __name__ == "__main__":
    gc.disable()  # imports make many objects and little garbage
    from deploy.cli import main

    gc.freeze()
    gc.enable()
    sys.exit(main())
