"""The rules of pods, which kubelets need for static pods, and the checks that all kinds share."""
