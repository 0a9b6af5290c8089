"""How tests call skopeo."""

COPY = ("skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false")
"""Copies an unsigned image. A skopeo that set-up has unpacked has no policy for signatures in /etc."""
