"""KubeSchedulerConfiguration (kubescheduler.config.k8s.io/v1): profiles, plugins, leader election.

Unsupported fields are refused by name. Fields that only tune the speed of the Go program are checked and have
no effect, which the log reports: all nodes are always scored, in one thread.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from apimachinery.userfiles import configfile
from componentbase import commonflags, features
from componentbase.flags import parse_duration
from kubeclient import leaderelection
from kubeclient.resources import path_segment
from scheduler import pernode, pluginargs
from scheduler.framework import POINTS, Plugin, Profile
from scheduler.pluginargs import ConfigError, integer
from scheduler.plugins import PLUGINS
from scheduler.queue import INITIAL_BACKOFF, MAXIMUM_BACKOFF

API_VERSION = "kubescheduler.config.k8s.io/v1"
DEFAULT_SCHEDULER = "default-scheduler"
Weights = dict[str, int]

_NO_EFFECT = {
    "acceptContentTypes": commonflags.SENDS_JSON,
    "contentType": commonflags.SENDS_JSON,
    "delayCacheUntilActive": "a standby keeps its caches up to date",
    "enableContentionProfiling": commonflags.NO_PROFILER,
    "enableProfiling": commonflags.NO_PROFILER,
    "parallelism": "nodes are scored in one thread",
    "percentageOfNodesToScore": "all nodes are scored",
}
_PLUGIN_LIST = [{"name": str, "weight": int}]
# The extension points for groups of pods. kube-scheduler writes them into every profile, even if empty.
_GROUP_POINTS = ("placementGenerate", "placementScore", "podGroupPostFilter")
_PROFILE = {
    "schedulerName": str,
    "percentageOfNodesToScore": int,
    "plugins": {
        point: {"enabled": _PLUGIN_LIST, "disabled": _PLUGIN_LIST}
        for point in ("multiPoint", *POINTS, *_GROUP_POINTS)
    },
    "pluginConfig": [{"name": str, "args": dict}],
}
SCHEMA = {
    "clientConnection": configfile.CLIENT_CONNECTION,
    "delayCacheUntilActive": bool,
    "enableContentionProfiling": bool,
    "enableProfiling": bool,
    "extenders": list,
    "leaderElection": {
        "leaderElect": bool,
        "leaseDuration": str,
        "renewDeadline": str,
        "retryPeriod": str,
        "resourceLock": str,
        "resourceName": str,
        "resourceNamespace": str,
    },
    "parallelism": int,
    "percentageOfNodesToScore": int,
    "podInitialBackoffSeconds": int,
    "podMaxBackoffSeconds": int,
    "profiles": [_PROFILE],
}
_MEDIA_TYPES = ("", "application/json", "application/vnd.kubernetes.protobuf")
# The extension points that a plugin has in kube-scheduler, and does not need here. Files may name them.
_IDLE_POINTS: Mapping[str, Collection[str]] = {
    "DefaultPreemption": ("preEnqueue",),
    "InterPodAffinity": ("preFilter", "preScore"),
    "NodeDeclaredFeatures": ("preFilter",),
    "NodeName": ("preFilter",),
    "NodePorts": ("preFilter",),
    "NodeResourcesFit": ("preFilter", "preScore"),
    "NodeUnschedulable": ("preFilter",),
    "NodeVolumeLimits": ("preFilter",),
    "PodTopologySpread": ("preFilter",),
    "TaintToleration": ("preFilter", "preScore"),
}


@dataclass(frozen=True, slots=True)
class LeaderElection:
    """The `leaderElection` of the configuration. Durations are in seconds."""

    leader_elect: bool = True
    lease_duration: float = leaderelection.LEASE_DURATION
    renew_deadline: float = leaderelection.RENEW_DEADLINE
    retry_period: float = leaderelection.RETRY_PERIOD
    resource_name: str = "kube-scheduler"
    resource_namespace: str = leaderelection.NAMESPACE


@dataclass(frozen=True, slots=True)
class Configuration:
    profiles: tuple[Profile, ...]
    kubeconfig: str = ""
    qps: float = 0.0
    burst: int = 0
    leader_election: LeaderElection = field(default_factory=LeaderElection)
    backoff: tuple[float, float] = (INITIAL_BACKOFF, MAXIMUM_BACKOFF)  # of a pod: the first, the longest
    notes: tuple[str, ...] = ()  # one for each field that has no effect


def default_profile() -> Profile:
    """All plugins, with kube-scheduler's weights."""
    return _profile({"schedulerName": DEFAULT_SCHEDULER}, "profiles[0]")


def load(path: Path) -> Configuration:
    """Read a configuration file; raises ConfigError."""
    try:
        file = configfile.load(path, ConfigError)
    except OSError as error:
        raise ConfigError(f"{path}: {error}") from None
    with file.locating(ConfigError):
        try:
            return parse(file.decode(SCHEMA))
        except (AttributeError, KeyError, TypeError) as error:  # the schema ends at a plugin's arguments
            raise ConfigError(f"profiles: a field is missing or has the wrong type: {error}") from None


def parse(document: Mapping[str, Any]) -> Configuration:
    """The configuration in a decoded document. Raises ConfigError, which names the faulty field."""
    if document.get("apiVersion") != API_VERSION or document.get("kind") != "KubeSchedulerConfiguration":
        raise ConfigError(
            f'no kind "{document.get("kind")}" is registered for version "{document.get("apiVersion")}": '
            f"apiVersion and kind must be {API_VERSION} KubeSchedulerConfiguration"
        )
    if document.get("extenders"):
        raise ConfigError("extenders: not supported by this scheduler")
    integer(document, "parallelism", 16, 1)
    integer(document, "percentageOfNodesToScore", 0, 0, 100)
    initial = integer(document, "podInitialBackoffSeconds", int(INITIAL_BACKOFF), 1)
    longest = integer(document, "podMaxBackoffSeconds", int(MAXIMUM_BACKOFF), initial)
    connection = _connection(document.get("clientConnection") or {})
    return Configuration(
        _profiles(document.get("profiles") or [{}]),
        kubeconfig=connection.get("kubeconfig") or "",
        qps=float(connection.get("qps") or 0),
        burst=int(connection.get("burst") or 0),
        leader_election=_leader_election(document.get("leaderElection") or {}),
        backoff=(initial, longest),
        notes=_notes(document),
    )


def _notes(document: Mapping[str, Any]) -> tuple[str, ...]:
    sections = (document, document.get("clientConnection") or {}, *(document.get("profiles") or ()))
    given = (name for name in _NO_EFFECT if any(section.get(name) for section in sections))
    return tuple(f"{name} changes nothing: {_NO_EFFECT[name]}" for name in given)


def _connection(entry: Mapping[str, Any]) -> Mapping[str, Any]:
    """The `clientConnection`. The client sends JSON, whichever encoding of the API the file names."""
    if (entry.get("contentType") or "") not in _MEDIA_TYPES:
        raise ConfigError(f"clientConnection.contentType: unknown media type {entry['contentType']!r}")
    integer(entry, "burst", 0, 0, where="clientConnection.")
    return entry


def _leader_election(entry: Mapping[str, Any]) -> LeaderElection:
    """As in Go, an empty text and a duration of zero stand for the default."""
    usual = LeaderElection()
    election = LeaderElection(
        leader_elect=bool(entry.get("leaderElect", True)),
        lease_duration=_election_seconds(entry, "leaseDuration") or usual.lease_duration,
        renew_deadline=_election_seconds(entry, "renewDeadline") or usual.renew_deadline,
        retry_period=_election_seconds(entry, "retryPeriod") or usual.retry_period,
        resource_name=entry.get("resourceName") or usual.resource_name,
        resource_namespace=entry.get("resourceNamespace") or usual.resource_namespace,
    )
    for name in ("resourceName", "resourceNamespace"):
        try:
            path_segment(entry.get(name) or "")
        except ValueError as error:
            raise ConfigError(f"leaderElection.{name}: {error}") from None
    if election.leader_elect and (entry.get("resourceLock") or "leases") != "leases":
        raise ConfigError('leaderElection.resourceLock: only "leases" is supported')
    return election


def _election_seconds(entry: Mapping[str, Any], name: str) -> float:
    try:
        seconds = parse_duration(str(entry.get(name, "0s")))
    except ValueError as error:
        raise ConfigError(f"leaderElection.{name}: {error}") from None
    if seconds < 0 and entry.get("leaderElect", True):
        raise ConfigError(f"leaderElection.{name}: must be greater than zero")
    return seconds


def _profiles(entries: Sequence[Mapping[str, Any]]) -> tuple[Profile, ...]:
    profiles: list[Profile] = []
    for index, entry in enumerate(entries):
        where = f"profiles[{index}]"
        profile = _profile(entry, where)
        if not profile.scheduler_name or (len(entries) > 1 and "schedulerName" not in entry):
            raise ConfigError(f"{where}.schedulerName: required")
        if any(profile.scheduler_name == other.scheduler_name for other in profiles):
            raise ConfigError(f"{where}.schedulerName must be unique")
        if any(profile.queue_sort.name != other.queue_sort.name for other in profiles):
            raise ConfigError(f"{where}.plugins.queueSort: must be the same for all profiles")
        profiles.append(profile)
    return tuple(profiles)


def _profile(entry: Mapping[str, Any], where: str) -> Profile:
    integer(entry, "percentageOfNodesToScore", 0, 0, 100, f"{where}.")
    sets = entry.get("plugins") or {}
    for point in _GROUP_POINTS:
        if (sets.get(point) or {}).get("enabled"):
            raise ConfigError(f"{where}.plugins.{point}: groups of pods are not supported by this scheduler")
    everywhere = _chosen(sets.get("multiPoint") or {}, f"{where}.plugins.multiPoint", _default_weights())
    made = _instances(entry.get("pluginConfig") or (), f"{where}.pluginConfig")
    chosen = {
        point: _at_point(point, sets.get(point) or {}, f"{where}.plugins.{point}", everywhere, made)
        for point in POINTS
    }
    for point in ("queueSort", "bind"):
        if not chosen[point]:
            raise ConfigError(f"{where}.plugins.{point}: needs a plugin")
    if len(chosen["queueSort"]) > 1:
        raise ConfigError(f"{where}.plugins.queueSort: only one plugin can sort the queue")
    return assemble(entry.get("schedulerName", DEFAULT_SCHEDULER), chosen)


def _default_weights() -> dict[str, int]:
    weights = {name: weight for name, (_, weight) in PLUGINS.items()}
    if not features.enabled("NodeDeclaredFeatures"):
        del weights["NodeDeclaredFeatures"]
    return weights


def _instances(items: Sequence[Mapping[str, Any]], where: str) -> dict[str, Plugin]:
    """One instance per plugin and profile, for all its extension points."""
    made = {name: make() for name, (make, _) in PLUGINS.items()}
    for index, item in enumerate(items):
        here = f"{where}[{index}]"
        name = item.get("name")
        if name not in made:
            raise ConfigError(f"{here}.name: unknown plugin {name!r}")
        if any(earlier.get("name") == name for earlier in items[:index]):
            raise ConfigError(f"{here}.name: repeated config for plugin {name!r}")
        try:
            made[name] = pluginargs.make(name, item.get("args") or {})
        except ConfigError as error:
            raise ConfigError(f"{here}.args ({name}): {error}") from None
    return made


def _at_point(
    point: str, entry: Mapping[str, Any], where: str, everywhere: Weights, made: Mapping[str, Plugin]
) -> list[tuple[Any, int]]:
    able = {name for name, plugin in made.items() if hasattr(plugin, POINTS[point])}
    named = {item["name"] for item in entry.get("enabled") or ()}
    for name in named & made.keys() - able:
        if point not in _IDLE_POINTS.get(name, ()):
            raise ConfigError(f"{where}: plugin {name!r} has no part in this extension point")
    defaults = {name: weight for name, weight in everywhere.items() if name in able}
    return [(made[name], weight) for name, weight in _chosen(entry, where, defaults).items() if name in able]


def _chosen(entry: Mapping[str, Any], where: str, defaults: Weights) -> Weights:
    """The default plugins without the disabled ones (`*` for all), then the enabled ones, in that order.

    A plugin that is enabled without a weight has 1, not its default weight.
    """
    disabled = {item["name"] for item in entry.get("disabled") or ()}
    enabled = {item["name"]: int(item.get("weight") or 0) for item in entry.get("enabled") or ()}
    if len(enabled) < len(entry.get("enabled") or ()):
        raise ConfigError(f"{where}.enabled: a plugin is listed twice")
    for name in (disabled | set(enabled)) - {"*"}:
        if name not in PLUGINS:
            raise ConfigError(f"{where}: unknown plugin {name!r}")
    kept = {} if "*" in disabled else {name: w for name, w in defaults.items() if name not in disabled}
    return kept | {name: weight or 1 for name, weight in enabled.items()}


def assemble(scheduler_name: str, chosen: Mapping[str, Sequence[tuple[Any, int]]]) -> Profile:
    """A profile from the plugins of each extension point, with their weights."""
    plugins = {point: tuple(plugin for plugin, _ in entries) for point, entries in chosen.items()}
    return Profile(
        scheduler_name,
        queue_sort=plugins["queueSort"][0],
        filters=tuple(pernode.as_filter(plugin) for plugin in plugins["filter"]),
        scores=tuple((pernode.as_score(plugin), weight) for plugin, weight in chosen["score"]),
        pre_enqueues=plugins["preEnqueue"],
        pre_filters=plugins["preFilter"],
        post_filters=plugins["postFilter"],
        pre_scores=plugins["preScore"],
        reserves=plugins["reserve"],
        permits=plugins["permit"],
        pre_binds=plugins["preBind"],
        binds=plugins["bind"],
        post_binds=plugins["postBind"],
    )
