"""Bootstrap tokens for tests."""

from __future__ import annotations

import base64

from apimachinery.objects import Object
from controllers import bootstraptokens as bt
from tests.controllers import make

KUBECONFIG = "apiVersion: v1\nkind: Config\n"
VALUE = "0123456789abcdef"


def token(name: str = "abcdef", **data: str) -> Object:
    full = {"token-id": name, "token-secret": VALUE, "usage-bootstrap-signing": "true"}
    full |= {part.replace("_", "-"): value for part, value in data.items()}
    encoded = {part: base64.b64encode(value.encode()).decode() for part, value in full.items()}
    return {"metadata": make.meta(f"bootstrap-token-{name}", "kube-system"), "type": bt.TYPE, "data": encoded}
