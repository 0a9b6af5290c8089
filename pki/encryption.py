"""EncryptionConfiguration (apiserver.config.k8s.io/v1): the keys that encrypt Secrets in etcd."""

from __future__ import annotations

import base64
import secrets
from pathlib import Path
from typing import Any

import yaml

from apimachinery import atomicfile, yamldoc
from apimachinery.atomicfile import PRIVATE
from pki.errors import PKIError

KEY_BYTES = 32  # AES-256


def build(key: bytes) -> dict[str, Any]:
    """New objects are encrypted with `key` (aescbc).

    The provider `identity` allows reading unencrypted ones.
    """
    encoded = base64.b64encode(key).decode("ascii")
    return {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [
            {
                "resources": ["secrets"],
                "providers": [{"aescbc": {"keys": [{"name": "key1", "secret": encoded}]}}, {"identity": {}}],
            }
        ],
    }


def ensure(path: Path) -> bool:
    """Create the configuration with a new key, if there is none. True if it was created.

    Without this key all Secrets are lost, so an existing file is never replaced. Raises PKIError
    if it is unreadable.
    """
    try:
        document = yaml.safe_load(path.read_bytes())
    except FileNotFoundError:
        text = yamldoc.text(build(secrets.token_bytes(KEY_BYTES)))
        atomicfile.write(path, text.encode(), PRIVATE)
        return True
    except yaml.YAMLError as error:
        raise PKIError(f"{path}: not YAML") from error
    if not isinstance(document, dict) or document.get("kind") != "EncryptionConfiguration":
        raise PKIError(f"{path}: not an EncryptionConfiguration")
    path.chmod(PRIVATE)
    return False
