"""The controllers of certificates.k8s.io: they approve, sign and remove requests, and publish bundles."""

from controllers.certificates.controllers import CSRApprover, CSRCleaner, CSRSigner

__all__ = ["CSRApprover", "CSRCleaner", "CSRSigner"]
