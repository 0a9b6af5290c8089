"""How long admission takes, and who refuses. Upstream: `admission/metrics`."""

from __future__ import annotations

from componentbase import series

_LABELS = ("type", "operation", "rejected")
_BOUNDS = (0.005, 0.025, 0.1, 0.5, 1, 2.5)
REJECTED = "true"
PASSED = "false"
HIGHEST_CODE = 600  # a webhook chooses its codes, and must not make series without end

PHASES = series.Histogram(
    "apiserver_admission_step_admission_duration_seconds", "Time of a phase of admission.", _LABELS, _BOUNDS
)
PLUGINS = series.Histogram(
    "apiserver_admission_controller_admission_duration_seconds",
    "Time of a plugin, for the requests that concern it.",
    ("name", *_LABELS),
    _BOUNDS,
)
WEBHOOKS = series.Histogram(
    "apiserver_admission_webhook_admission_duration_seconds",
    "Time of a call of a webhook.",
    ("name", *_LABELS),
    (*_BOUNDS, 10, 25),
)
WEBHOOK_REQUESTS = series.Counter(
    "apiserver_admission_webhook_request_total", "Calls of a webhook.", ("name", *_LABELS, "code")
)
WEBHOOK_REJECTIONS = series.Counter(
    "apiserver_admission_webhook_rejection_count",
    "Requests that a webhook denied, or that failed because its call did.",
    ("name", "type", "operation", "error_type", "rejection_code"),
)
WEBHOOK_FAIL_OPENS = series.Counter(
    "apiserver_admission_webhook_fail_open_count",
    "Failed calls that the policy Ignore let pass.",
    ("name", "type"),
)
