"""The finalizers that keep storage objects while they are in use.

Admission adds them to new objects, and `controllers/volumeprotection.py` removes them.
Upstream: pkg/volume/util/finalizer.go.
"""

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"
CLASS_FINALIZER = "kubernetes.io/vac-protection"  # of a VolumeAttributesClass
