"""Counts the decisions of Pod Security. Administrators read them before they enforce a stricter level."""

from __future__ import annotations

from apiserver.admission.podsecurity.policy import LATEST, PRIVILEGED, Standard
from apiserver.registry.call import Call
from componentbase import metrics, series, version

_REQUEST = ("request_operation", "resource", "subresource")
EVALUATIONS = series.Counter(
    "pod_security_evaluations_total",
    "Pods that were allowed or denied, and violations that were only reported.",
    ("decision", "policy_level", "policy_version", "mode", *_REQUEST),
)
EXEMPTIONS = metrics.counter("pod_security_exemptions", "Requests that were exempt from checks.", _REQUEST)
ERRORS = metrics.counter(
    "pod_security_errors", "Checks in a namespace with invalid labels.", ("fatal", *_REQUEST)
)

# A series that begins at 0 lets Prometheus see its first increase.
for _operation in ("create", "update"):
    EXEMPTIONS.labels(_operation, "pod", "")
    EXEMPTIONS.labels(_operation, "controller", "")


def count_evaluation(call: Call, mode: str, standard: Standard, *, allowed: bool) -> None:
    decision = "allow" if allowed else "deny"
    labels = (decision, standard.level, _version_label(standard), mode, *_request_labels(call))
    EVALUATIONS.series[labels].value += 1


def count_exemption(call: Call) -> None:
    EXEMPTIONS.labels(*_request_labels(call)).inc()


def count_invalid_labels(call: Call) -> None:
    ERRORS.labels("false", *_request_labels(call)).inc()


def _request_labels(call: Call) -> tuple[str, str, str]:
    operation = "create" if call.old is None else "update"
    resource = "pod" if call.is_for("", "pods") else "controller"
    return operation, resource, call.subresource


def _version_label(standard: Standard) -> str:
    """Users can name any version, but the number of series must have a limit."""
    if standard.version == LATEST or standard.level == PRIVILEGED:
        return LATEST
    minor = int(standard.version.removeprefix("v1."))
    return "future" if minor > version.MINOR else standard.version
