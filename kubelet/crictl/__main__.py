import signal
import sys

from kubelet.crictl.commands import main

signal.signal(signal.SIGPIPE, signal.SIG_DFL)
sys.exit(main(sys.argv[1:]))
