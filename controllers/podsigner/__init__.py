"""A signer of pod certificates. It runs as a pod, from deploy/addons/optional/pod-signer.yaml."""
