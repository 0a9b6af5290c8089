import sys

from deploy.tracecollector.app import main

sys.exit(main(sys.argv[1:]))
