"""Comparisons with the real programs.

- `servers.py`: responses of the API server.
- `parties/`: reactions to damaged responses of webhooks and issuers.
- `control/`: controllers and the scheduler. `python -m tests.real.control --side both 'job/*'` runs some.
- `parity/`, `kubeletmetrics.py`: the kubelet.
- `images/`: what public images and registries do, on each runtime.
- `slips/`: mistakes in configuration files.
- `writes/`: generated writes of built-in kinds, as root: `python -m tests.real.writes --seed 7 --only Job`.
- `crds`: generated CRDs and their objects: `python -m tests.real.crds --count 200 --shrink`.
"""
