"""Whatever validation accepts, the kubelet can read: it plans the pod, or refuses it with a message."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from apimachinery.nodeaffinity import pod_matches_node
from apimachinery.objects import Object
from apimachinery.persistentvolumes import claim_name
from apimachinery.podresources import containers_of
from kubelet.cri.fake import ABLE
from kubelet.cri.pb import api_pb2 as pb
from kubelet.linux import cgroups
from kubelet.node import eviction
from kubelet.objects import payload, watched
from kubelet.pods import config, hostports, isolation, resize, resources, spec, sysctls
from kubelet.pods.environment import ConfigError, Sources, environment
from kubelet.pods.facts import Facts
from kubelet.pods.lifecycle import WorkerState
from kubelet.pods.plan import compute_pod_actions
from kubelet.pods.restarts import mark_for_restart
from kubelet.pods.status import compute_pod_status
from kubelet.volumes import claims
from kubelet.volumes.mounts import PodVolumes, mounts
from tests.kubelet.builders import EXITED, NOW, RUNNING, sandbox, seen, view
from tests.kubelet.validpods import valid_pod
from tests.support.seeds import seeds

NODE = config.NodeFacts("n", ("10.240.0.20",), ("10.32.0.10",))
ALLOCATABLE = {"cpu": "2", "memory": "1Gi", "pods": "110"}
OBJECTS = {name: {"data": {"a": "YQ=="}} for name in "acv"}
SOURCES = Sources(OBJECTS, OBJECTS, allocatable=ALLOCATABLE)


def admit(pod: Object) -> None:
    isolation.refusal(pod["spec"], ABLE, isolation.SecurityModules())
    sysctls.forbidden_sysctl(pod["spec"], ())
    resources.insufficient(pod, [pod], ALLOCATABLE)
    pod_matches_node(pod["spec"], {"a": "1"}, "n")
    hostports.conflict(pod, [pod])
    eviction.storage_excess(pod, {}, {})
    watched.referred(pod)
    cgroups.of_pod(pod["spec"])


def configure(pod: Object) -> None:
    volumes = pod["spec"].get("volumes") or ()
    for volume in volumes:
        claim_name(pod, volume)
        spec.mount_points_in(pod["spec"], volume["name"])
        if any(kind in volume for kind in payload.CONTENT_KINDS):
            with contextlib.suppress(payload.VolumeError, ConfigError):
                payload.files(pod, volume, payload.Material(SOURCES, defaultdict(str)))
    with contextlib.suppress(ConfigError):
        config.sandbox_config(pod, NODE, 0)
        config.hosts_file(pod, NODE, ["10.200.0.2"], "")
    given = PodVolumes(
        {each["name"]: Path("/v") for each in spec.used_volumes(pod["spec"])},
        {},
        claims.read_only(pod["spec"]),
    )
    for each in containers_of(pod["spec"]):
        with contextlib.suppress(ConfigError):
            paths = mounts(each, given, {"a": "b"}, lambda volume, *_: volume)
            config.container_config(pod, each, attempt=0, env={}, mounts=paths, image=pb.Image(), node=NODE)
        with contextlib.suppress(ConfigError):
            environment(pod, each, SOURCES)


def plan(pod: Any) -> None:
    names = [each["name"] for each in containers_of(pod["spec"])]
    states = [view(sandbox(), *(seen(name, state, code=1) for name in names)) for state in (RUNNING, EXITED)]
    for state in (view(), view(sandbox()), *states):
        compute_pod_actions(pod, mark_for_restart(pod["spec"], state), now=NOW, backoffs={}, probed={})
        for worker_state in WorkerState:
            assert compute_pod_status(pod, state, Facts(NOW, NODE.ips, state=worker_state))["phase"]
    sizes = resize.sizes(pod["spec"])
    assert resize.same_sizes(resize.sizes(resize.with_sizes(pod, sizes)["spec"]), sizes)


@pytest.mark.parametrize("seed", seeds(500, quick=15))
def test_the_kubelet_can_read_every_valid_pod(seed: int) -> None:
    pod = valid_pod(seed)
    print(pod["spec"])  # shown after a failure
    for step in (admit, configure, plan):
        step(pod)
