"""The help summaries for `commands.py`, kept separate so that `hardway --help` need not import it."""

HELP = {
    "api": "run a Kubernetes API for tests, without a cluster and without root",
    "envtest": "print a folder for KUBEBUILDER_ASSETS, so that envtest suites run on Hardway",
    "explore": "find an operator's bugs: run a scenario with a fault at each write and step",
}
