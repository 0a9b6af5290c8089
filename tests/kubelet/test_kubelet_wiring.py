"""Each flag of the kubelet reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from componentbase import tlsutil
from componentbase.http.server import serve
from kubeclient.events import EventRecorder
from kubelet import app
from kubelet.agent import Kubelet
from kubelet.config import flags
from kubelet.config.credentials import Credentials
from kubelet.cri.client import CriRuntime
from kubelet.node import firewall, preflight, reserved
from kubelet.node.agent import NodeAgent
from kubelet.node.evictionmanager import EvictionManager
from kubelet.server import app as server
from kubelet.server.auth import Guard
from kubelet.simulated.hollow import run_hollow_nodes
from kubelet.simulated.nodes import DirectedNodes
from kubelet.sync.admitting import Admitter
from kubelet.sync.executor import Executor
from kubelet.sync.housekeeping import Housekeeping
from kubelet.sync.images import ImagePuller
from kubelet.sync.manifests import Manifests
from kubelet.sync.podsync import PodSyncer
from kubelet.volumes.attachments import Attachments
from tests.support import wiring, wiringrows
from tests.support.ports import free_port
from tests.support.wiring import (
    Place,
    Row,
    Start,
    Stub,
    called,
    logged,
    passed_to,
    read_by,
    returns_at_once,
    running,
    runs_forever,
    state,
    task_names,
    tasks_named,
)

pytestmark = pytest.mark.medium

# All that depends on the machine or would change it. No runtime listens either, so no pod is ever synced.
STUBS = [
    Stub(preflight, "check"),
    Stub(preflight, "_open_files"),
    Stub(preflight, "_oom_score"),
    Stub(preflight, "_join"),
    Stub(reserved, "limit_daemons", returns_at_once),
    Stub(firewall, "keep_loopback_closed", runs_forever),
]
KIND = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
NODE = {
    "--hostname-override=node-7": "spec.name",
    "--node-ip=127.0.0.7": ("spec.ips", ["127.0.0.7"]),
    "--node-labels=team=a": ("spec.labels", {"team": "a"}),
    "--provider-id=lab://7": "spec.provider_id",
    "--cloud-provider=external": ("spec.external_cloud", True),
    "--max-pods=101": "spec.max_pods",
    "--node-status-max-images=102": "spec.max_images",
    "--node-status-update-frequency=13s": ("update_every", 13),
    "--register-node=false": "registers",
    "--register-with-taints=a=b:NoSchedule": (
        "spec.taints",
        [{"key": "a", "value": "b", "effect": "NoSchedule"}],
    ),
    "--pod-cidr=10.201.7.0/24": "pod_cidr",
    "--enable-controller-attach-detach=false": "spec.controller_attaches",
    "--system-reserved=cpu=1m": ("spec.reserved", [{"cpu": "1m"}, {"cpu": "2m"}]),
    "--kube-reserved=cpu=2m": ("spec.reserved", [{"cpu": "1m"}, {"cpu": "2m"}]),
}
PODS = {
    "--cluster-dns=10.32.0.7": "node.cluster_dns",
    "--cluster-domain=lab.test": "node.cluster_domain",
    "--cgroup-root=/mine": "node.cgroup_root",
    "--cpu-cfs-quota=false": "node.rules.cpu_quota",
    "--cpu-cfs-quota-period=50ms": ("node.rules.cpu_period", 50_000),
    "--pod-max-pids=103": "node.rules.pids",
    "--seccomp-default=true": "node.seccomp_default",
}
EVICTION = {
    "--eviction-hard=nodefs.available<1Mi": (
        lambda call: call.thresholds[0].values,
        {"nodefs.available": "1Mi"},
    ),
    "--eviction-soft=nodefs.available<2Mi": (
        lambda call: call.thresholds[1].values,
        {"nodefs.available": "2Mi"},
    ),
    "--eviction-minimum-reclaim=nodefs.available=3Mi": (
        lambda call: call.thresholds[0].minimum_reclaim,
        {"nodefs.available": "3Mi"},
    ),
    "--eviction-soft-grace-period=nodefs.available=4s": (
        lambda call: call.thresholds[1].grace_periods,
        {"nodefs.available": 4},
    ),
    "--eviction-max-pod-grace-period=104": lambda call: call.thresholds[1].max_pod_grace,
    "--eviction-pressure-transition-period=105s": ("hold", 105),
    "--image-gc-high-threshold=77": "images.high",
    "--image-gc-low-threshold=66": "images.low",
    "--minimum-image-ttl-duration=106s": ("images.minimum_age", 106),
}
GUARD = {
    "--anonymous-auth=true": read_by(Guard._identify, "config.anonymous"),
    "--authentication-token-webhook=false": read_by(Guard._identify, "config.webhook_authentication"),
    "--authentication-token-webhook-cache-ttl=107s": read_by(
        Guard._review_token, "config.authentication_ttl", 107
    ),
    "--authorization-mode=AlwaysAllow": read_by(Guard.check, "config.authorization_mode"),
    "--authorization-webhook-cache-authorized-ttl=108s": read_by(
        Guard._allowed, "config.authorized_ttl", 108
    ),
    "--authorization-webhook-cache-unauthorized-ttl=109s": read_by(
        Guard._allowed, "config.unauthorized_ttl", 109
    ),
}
HOUSEKEEPING = {
    "--container-log-max-files=7": read_by(Housekeeping._check_log, "config.log_max_files"),
    "--container-log-max-size=8Mi": read_by(Housekeeping._check_log, "config.log_max_size"),
}
PREFLIGHT = {
    "--fail-cgroupv1=true": read_by(preflight.check, "config.fail_cgroup_v1"),
    "--fail-swap-on=true": read_by(preflight.check, "config.fail_swap_on"),
    "--protect-kernel-defaults=true": read_by(preflight.check, "config.protect_kernel_defaults"),
    "--volume-plugin-dir=/mine": read_by(preflight.check, "config.volume_plugin_dir"),
}
LOOPS = {
    "--file-check-frequency=110s": read_by(Kubelet._follow_manifests, "self.settings.config.file_check", 110),
    "--http-check-frequency=111s": read_by(Kubelet._run_pod_sources, "self.settings.config.http_check", 111),
    "--kube-api-qps=501": "self.client._bucket._rate",
    "--kube-api-burst=502": "self.client._bucket._burst",
    "--enable-debugging-handlers=false": read_by(
        server.Server._route, "self.settings.config.debugging_handlers"
    ),
}
RESERVED = (lambda call: reserved.of_daemons(call.config), {"/system": {"cpu": "1m"}, "/kube": {"cpu": "2m"}})
# For the next two tables, the kubelet's message names the field of the configuration that the flag sets.
WITHOUT_EFFECT = (
    "--cpu-manager-reconcile-period=1s",
    "--hairpin-mode=none",
    "--kube-api-content-type=application/yaml",
    "--streaming-connection-idle-timeout=1s",
    "--topology-manager-scope=pod",
    "--volume-stats-agg-period=1s",
)
REFUSED = (
    "--cpu-manager-policy=static",
    "--cpu-manager-policy-options=a=b",
    "--kernel-memcg-notification=true",
    "--local-storage-capacity-isolation=false",
    "--memory-manager-policy=Static",
    "--qos-reserved=memory=1%",
    "--reserved-cpus=0",
    "--reserved-memory=0:memory=1Gi",
    "--runonce=true",
    "--system-cgroups=/system",
    "--topology-manager-policy=restricted",
    "--topology-manager-policy-options=a=b",
)


def field_of(argument: str) -> str:
    return flags.FIELDS[argument[2:].partition("=")[0]][0]


def basics(place: Place) -> list[str]:
    return [
        *(f"--{name}={place.folder}/{name}" for name in ("root-dir", "cert-dir", "pod-log-dir")),
        f"--kubeconfig={place.kubeconfig()}",
        f"--container-runtime-endpoint=unix://{place.folder}/absent.sock",
        *("--node-ip=127.0.0.1", "--address=127.0.0.1", f"--port={free_port()}", "--healthz-port=0"),
    ]


def server_rows(place: Place) -> list[Row]:
    def listener(name: str) -> Callable[[Any], object]:
        return lambda call: (
            (call.host, call.port) if getattr(call.app, "__name__", type(call.app).__name__) == name else None
        )

    port, read_only, health = free_port(), free_port(), free_port()
    listeners = {
        "--address=127.0.0.2": (listener("Server"), ("127.0.0.2", port)),
        f"--port={port}": (listener("Server"), ("127.0.0.2", port)),
        f"--read-only-port={read_only}": (listener("serve_read_only"), ("127.0.0.2", read_only)),
        "--healthz-bind-address=127.0.0.3": (listener("Health"), ("127.0.0.3", health)),
        f"--healthz-port={health}": (listener("Health"), ("127.0.0.3", health)),
    }
    authority = f"--client-ca-file={place.pem('ca')}"
    return [
        *passed_to(serve, listeners),
        *passed_to(NodeAgent, {f"--port={port}": "spec.port"}),
        *wiringrows.tls_rows(place),
        *passed_to(tlsutil.server_context, {authority: "client_ca"}),
        *passed_to(Guard, {**GUARD, authority: read_by(Guard, "config.client_ca_file")}),
    ]


def path_rows(place: Place) -> list[Row]:
    root, url = place.folder / "root", f"{place.server}/pods"
    runtime = {
        f"--container-runtime-endpoint=unix://{place.folder}/runtime.sock": "endpoint",
        f"--image-service-endpoint=unix://{place.folder}/images.sock": "image_endpoint",
        "--runtime-request-timeout=112s": ("timeout", 112),
    }
    sources = {
        f"--pod-manifest-path={place.folder}/manifests": "directory",
        f"--manifest-url={url}": "url._url",
        "--manifest-url-header=a:b": (lambda call: repr(call.url._headers).count("'b'"), 1),
    }
    resolver = place.file("resolv.conf", "nameserver 192.0.2.53\n")
    pods = {
        f"--resolv-conf={resolver}": (lambda call: call.node.host_dns[0], ["192.0.2.53"]),
        f"--pod-log-dir={place.folder}/logs": "node.log_root",
    }
    return [
        *passed_to(CriRuntime, runtime),
        *passed_to(Manifests, sources),
        *passed_to(Executor, pods),
        *passed_to(EvictionManager, {f"--root-dir={root}": "root"}),
        *passed_to(
            ImagePuller, {f"--root-dir={root}": (lambda call: call.login_files[0], root / "config.json")}
        ),
        *running(
            Kubelet, {f"--kubeconfig={place.kubeconfig()}": ("self.client._target.server", place.server)}
        ),
    ]


def from_flags(place: Place) -> Start:
    pulls = {
        "--registry-qps=113": "qps",
        "--registry-burst=114": "burst",
        "--serialize-image-pulls=false": ("parallel", None),
    }
    cgroups = (
        "--enforce-node-allocatable=system-reserved,kube-reserved",
        "--system-reserved-cgroup=/system",
        "--kube-reserved-cgroup=/kube",
    )
    rows = [
        *server_rows(place),
        *path_rows(place),
        *passed_to(NodeAgent, NODE),
        *passed_to(Executor, PODS),
        *passed_to(EvictionManager, EVICTION),
        *passed_to(Housekeeping, HOUSEKEEPING),
        *running(Kubelet, LOOPS),
        *passed_to(ImagePuller, pulls),
        *passed_to(
            EventRecorder,
            {"--event-qps=115": "client._bucket._rate", "--event-burst=116": "client._bucket._burst"},
        ),
        *passed_to(PodSyncer, {"--sync-frequency=117s": ("resync_period", 117)}),
        *passed_to(Admitter, {"--allowed-unsafe-sysctls=net.*": "allowed_sysctls"}),
        *passed_to(Attachments, {"--enable-controller-attach-detach=false": "controller_attaches"}),
        *passed_to(preflight.check, PREFLIGHT),
        *passed_to(preflight._open_files, {"--max-open-files=118": "wanted"}),
        *passed_to(preflight._oom_score, {"--oom-score-adj=-7": "wanted"}),
        *passed_to(preflight._join, {"--kubelet-cgroups=/kubelet": "group"}),
        *passed_to(reserved.limit_daemons, dict.fromkeys(cgroups, RESERVED)),
        tasks_named("watchdog/firewall"),
        logged("--cgroup-driver=systemd", "cgroupDriver: systemd changes nothing"),
        logged("--contention-profiling=true", "enableContentionProfiling: true changes nothing"),
        *(logged(argument, f"{field_of(argument)} changes nothing") for argument in WITHOUT_EFFECT),
        *wiringrows.logging_rows(),
        tasks_named("kubelet servers pod-resources device-plugins node statuses pods events log-rotation"),
        wiringrows.feature_gates(),
    ]
    return Start(rows, [f"--cert-dir={place.folder}/certs"], STUBS)


def from_files(place: Place) -> Start:
    (place.folder / "conf.d").mkdir()
    place.file("conf.d/10.conf", {**KIND, "clusterDomain": "drop.in"})
    pods = {
        f"--config={place.file('kubelet.yaml', {**KIND, 'podPidsLimit': 7})}": ("node.rules.pids", 7),
        f"--config-dir={place.folder}/conf.d": ("node.cluster_domain", "drop.in"),
    }
    rows = [
        *passed_to(Executor, pods),
        *passed_to(
            NodeAgent, {"--pods-per-core=1": (lambda call: call.spec.max_pods == call.machine.cpus, True)}
        ),
        *passed_to(EvictionManager, {"--cgroups-per-qos=false": ("find_cgroup", None)}),
        state("--make-iptables-util-chains=false", lambda: "watchdog/firewall" in task_names(), False),
        logged("--enable-server=false", "the kubelet's server is not started"),
    ]
    return Start(rows, [*basics(place), "--max-pods=10000", "--enforce-node-allocatable=none"], STUBS)


def with_certificates_from_the_cluster(place: Place) -> Start:
    """The fake API signs nothing, so the kubelet goes on with the kubeconfig that it has."""
    credentials = {
        f"--bootstrap-kubeconfig={place.kubeconfig('bootstrap')}": "self.bootstrap",
        "--rotate-certificates=true": "self.rotate",
        f"--cert-dir={place.folder}/certs": "self.store.current.parent",
    }
    serving = (lambda call: call.kubelet.settings.certificates, place.folder / "certs")
    rows = [
        *passed_to(Credentials.spent, credentials),
        *passed_to(server._serve_with_requested, {"--rotate-server-certificates=true": serving}),
    ]
    stubs = [Stub(Credentials, "had", returns_at_once), Stub(Credentials, "spent", runs_forever)]
    return Start(rows, basics(place), [*STUBS, *stubs])


def hollow(place: Place) -> Start:
    nodes = {"--hollow=true": ("hollow_nodes.directed", False), "--hollow-nodes=2": "hollow_nodes.nodes"}
    rows = [
        *passed_to(run_hollow_nodes, nodes),
        *passed_to(NodeAgent, {"--hollow-prefix=fake-": ("spec.name", "fake-1")}),
    ]
    return Start(rows, basics(place), STUBS)


def hollow_directed(place: Place) -> Start:
    rows = [
        called("--hollow-directed=true", DirectedNodes.run),
        *passed_to(DirectedNodes, {"--hollow-adopts=true": "hollow_nodes.adopts"}),
    ]
    pair = [
        f"--tls-cert-file={place.pem('apiserver')}",
        f"--tls-private-key-file={place.pem('apiserver-key')}",
    ]
    return Start(
        rows, [*basics(place), "--hollow", *pair], [*STUBS, Stub(DirectedNodes, "run", runs_forever)]
    )


def refusing(argument: str) -> Any:
    def start(place: Place) -> Start:
        return Start(
            [logged(argument, f"{argument.partition('=')[0]}: {field_of(argument)}")],
            basics(place),
            STUBS,
            status=2,
        )

    start.__name__ = argument
    return start


STARTS = (
    from_flags,
    from_files,
    with_certificates_from_the_cluster,
    hollow,
    hollow_directed,
    *map(refusing, REFUSED),
)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(app.declare_flags(), [start(place) for start in STARTS])
