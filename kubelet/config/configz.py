"""The configuration in effect as a KubeletConfiguration, for `/configz`. Pure."""

from __future__ import annotations

from typing import Any

from componentbase.flags import format_duration
from kubelet.config.fields import FIXED, USED
from kubelet.config.file import GROUP_VERSION, KubeletConfig


def document(config: KubeletConfig, cgroup_driver: str) -> dict[str, Any]:
    """All fields that have an effect, with their defaults. Parsing the result gives the same settings."""
    fixed = {name: next(filter(None, only.values), only.values[0]) for name, only in FIXED.items()}
    used = {name: _plain(getattr(config, field.attribute)) for name, field in USED.items()}
    simple = {name: value for name, value in (fixed | used).items() if value not in (None, "", [], {})}
    if config.static_pod_headers:  # they usually hold a token
        simple["staticPodURLHeader"] = {name: ["<masked>"] for name in config.static_pod_headers}
    if config.memory_throttling:
        simple["memoryThrottlingFactor"] = config.memory_throttling
    if tracing := config.tracing_config:
        simple["tracing"] = {
            "endpoint": tracing.endpoint,
            "samplingRatePerMillion": tracing.sampling_rate_per_million,
        }
    return {
        "apiVersion": GROUP_VERSION,
        "kind": "KubeletConfiguration",
        **simple,
        "cgroupDriver": cgroup_driver,
        "resolvConf": config.resolv_conf,
        **_access(config),
        "crashLoopBackOff": {"maxContainerRestartPeriod": format_duration(config.crash_max)},
        "enforceNodeAllocatable": list(config.enforced),
        "evictionHard": dict(config.eviction_hard),
        "logging": {"format": config.log_format, "verbosity": config.verbosity},
        "memorySwap": {"swapBehavior": "LimitedSwap"} if config.limited_swap else {},
        "shutdownGracePeriodByPodPriority": [
            {"priority": each.priority, "shutdownGracePeriodSeconds": int(each.seconds)}
            for each in config.shutdown_periods
        ],
        "userNamespaces": {"idsPerPod": config.users_per_pod},
    }


def _plain(value: object) -> object:
    """A setting as JSON. A float counts as a duration."""
    if isinstance(value, float):
        return format_duration(value)
    return list(value) if isinstance(value, tuple) else value


def _access(config: KubeletConfig) -> dict[str, Any]:
    return {
        "authentication": {
            "anonymous": {"enabled": config.anonymous},
            "webhook": {
                "enabled": config.webhook_authentication,
                "cacheTTL": format_duration(config.authentication_ttl),
            },
            "x509": {"clientCAFile": config.client_ca_file},
        },
        "authorization": {
            "mode": config.authorization_mode,
            "webhook": {
                "cacheAuthorizedTTL": format_duration(config.authorized_ttl),
                "cacheUnauthorizedTTL": format_duration(config.unauthorized_ttl),
            },
        },
    }
