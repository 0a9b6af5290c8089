"""One table of what public images and registries do, on each of our runtimes. containerd 2 is the judge.

`containers.yaml` has the habits of images, `formats.py` the ways to pack them, and `registries.py` the ways
to serve them. Each is rebuilt small, from busybox. `node.py` plays them all on one runtime, by CRI.
"""
