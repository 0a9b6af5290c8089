"""Replaces the `hardway` commands that `hardway-kind` runs."""

from collections.abc import Callable

from apimachinery import yamldoc
from pki import exported

OUTSIDE, INSIDE = "https://127.0.0.1:40000", "https://10.240.0.2:6443"


def recording(ran: list[tuple[str, ...]]) -> Callable[..., bytes]:
    """Return a function that appends each command to `ran`, and returns the output of `kubeconfig`."""

    def run(arguments: object, name: str, *words: str, **options: object) -> bytes:
        ran.append(words)
        context = f"kind-{name}"
        document = {"current-context": context}
        for kind, content in {
            "cluster": {"server": INSIDE if "--internal" in words else OUTSIDE},
            "user": {"token": "t" * 9000},  # as large as a certificate with its key
            "context": {"cluster": context, "user": context},
        }.items():
            document = exported.with_entry(document, kind, context, content)
        return yamldoc.write(document)

    return run
