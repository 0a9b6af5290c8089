"""A correct file of each kind, and how our daemons read it."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

from apiserver import encryptionconfig
from apiserver.admission import plugins
from apiserver.auth import configuration
from apiserver.rest import auditpolicy
from componentbase.flags import Flags
from kubelet.config import file as kubelet_file
from kubelet.config import flags as kubelet_flags

KEY = base64.b64encode(b"a key that is only for this test").decode()
REFUSALS = (ValueError, kubelet_file.ConfigurationError)
FLAGS = {
    "encryption": "--encryption-provider-config",
    "authentication": "--authentication-config",
    "authorization": "--authorization-config",
    "admission": "--admission-control-config-file",
    "audit": "--audit-policy-file",
}
FILES = {
    "encryption": f"""\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources:
      - secrets
    providers:
      - aescbc:
          keys:
            - name: first
              secret: {KEY}
      - identity: {{}}
""",
    "authentication": """\
apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
anonymous:
  enabled: true
  conditions:
    - path: /livez
jwt:
  - issuer:
      url: https://127.0.0.1:@1@
      audiences: [cluster]
    claimValidationRules:
      - expression: claims.?email_verified.orValue(false) == true
    claimMappings:
      username:
        expression: claims.email
    userValidationRules:
      - expression: user.username != 'root'
""",
    "authorization": """\
apiVersion: apiserver.config.k8s.io/v1
kind: AuthorizationConfiguration
authorizers:
  - type: Webhook
    name: dead
    webhook:
      timeout: 1s
      failurePolicy: Deny
      subjectAccessReviewVersion: v1
      matchConditionSubjectAccessReviewVersion: v1
      connectionInfo:
        type: KubeConfigFile
        kubeConfigFile: @2@
      matchConditions:
        - expression: request.user == 'ann'
  - type: RBAC
    name: rbac
""",
    "admission": """\
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults:
        enforce: baseline
        enforce-version: latest
      exemptions:
        namespaces: [kube-system]
""",
    "audit": """\
apiVersion: audit.k8s.io/v1
kind: Policy
rules:
  - level: None
    users: [bob]
  - level: Metadata
    resources:
      - resources: [secrets]
  - level: Request
""",
    "kubelet": """\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  anonymous:
    enabled: false
  webhook:
    enabled: true
  x509:
    clientCAFile: ca.pem
authorization:
  mode: Webhook
readOnlyPort: 0
enableDebuggingHandlers: false
protectKernelDefaults: true
seccompDefault: true
podPidsLimit: 100
tlsMinVersion: VersionTLS13
""",
}


def write(folder: Path, kind: str, text: str, dead_port: int = 1) -> Path:
    """Write a file. Its issuer (@1@) and its webhook (@2@) are at a port where nothing listens."""
    webhook = folder / "webhook.kubeconfig"
    kubeconfig = {
        "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{dead_port}"}}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "c",
    }
    webhook.write_text(json.dumps(kubeconfig))
    path = folder / f"{kind}.yaml"
    path.write_text(text.replace("@1@", str(dead_port)).replace("@2@", str(webhook)))
    return path


def read(kind: str, path: Path) -> Any:
    """The settings, by the function that our daemon calls at its start. Raises one of REFUSALS."""
    match kind:
        case "encryption":
            return encryptionconfig.load(str(path))
        case "admission":
            return plugins.read_settings([], [], str(path))
        case "audit":
            return auditpolicy.load(str(path))
        case "kubelet":
            flags = Flags("kubelet", "")
            flags.string("config", "", "")
            flags.string("config-dir", "", "")
            kubelet_flags.declare(flags)
            return kubelet_flags.configuration(flags.parse([f"--config={path}"]))
    return configuration.load(str(path), f"{kind.title()}Configuration")
