"""The fallback backend of tests."""

from __future__ import annotations

from controllers.ingress.loadbalancers import FALLBACK_SECRET
from tests.ingress import make

FALLBACK = make.secret(f"kube-system/{FALLBACK_SECRET}")
