"""KubeletConfiguration and flags: supported values, and errors that name unsupported ones."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kubelet import app
from kubelet.config import configz, flags
from kubelet.config.fields import FIXED, MOOT, USED
from kubelet.config.file import (
    GROUP_VERSION,
    STRUCTURES,
    TOGETHER,
    ConfigurationError,
    KubeletConfig,
    decode,
    load,
    parse,
)
from kubelet.node import address, preflight

HEAD = {"kind": "KubeletConfiguration", "apiVersion": GROUP_VERSION}


def test_every_supported_field() -> None:
    made = parse(
        {
            **HEAD,
            "clusterDNS": ["10.32.0.10"],
            "authentication": {"anonymous": {"enabled": False}, "x509": {"clientCAFile": "/ca"}},
            "authorization": {"mode": "Webhook", "webhook": {"cacheAuthorizedTTL": "1m"}},
            "nodeStatusUpdateFrequency": "5s",
            "cgroupDriver": "cgroupfs",
            "maxPods": 16,
        }
    )
    assert made.cluster_dns == ("10.32.0.10",)
    assert (made.client_ca_file, made.authorized_ttl, made.node_status_update) == ("/ca", 60.0, 5.0)
    assert (made.max_pods, made.port, made.node_lease_seconds) == (16, 10250, 40)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"authentication": {"anonymous": False}}, "authentication.anonymous: False has the wrong type"),
        ({"authorization": {"mode": "RBAC"}}, "authorization.mode: 'RBAC' is not supported"),
        ({"cgroupDriver": "other"}, "cgroupDriver: 'other' is not supported"),
        ({"evictionHard": {"memory.free": "1Mi"}}, "unknown eviction signal memory.free"),
        ({"cgroupsPerQOS": False}, "enforceNodeAllocatable"),
        ({"cgroupsPerQOS": False, "enforceNodeAllocatable": ["pods"]}, "enforceNodeAllocatable"),
        ({"enforceNodeAllocatable": ["none", "pods"]}, "is not supported"),
        ({"serializeImagePulls": True, "maxParallelImagePulls": 2}, "maxParallelImagePulls"),
        ({"imageGCLowThresholdPercent": 85}, "must be less than imageGCHighThresholdPercent"),
        ({"evictionSoft": {"memory.available": "1Gi"}}, "evictionSoftGracePeriod"),
        ({"maxPods": "many"}, "maxPods: expected int"),
        ({"nodeStatusUpdateFrequency": "soon"}, "nodeStatusUpdateFrequency"),
        ({"kind": "Pod"}, "expected KubeletConfiguration"),
    ],
)
def test_what_is_refused_is_named(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        parse({**HEAD, **fields})
    assert message in str(caught.value)


DOCUMENTED = """
address allowedUnsafeSysctls authentication authorization cgroupDriver cgroupRoot cgroupsPerQOS
clusterDNS clusterDomain configMapAndSecretChangeDetectionStrategy containerLogMaxFiles
containerLogMaxSize containerLogMaxWorkers containerLogMonitorInterval containerRuntimeEndpoint
contentType cpuCFSQuota cpuCFSQuotaPeriod cpuManagerPolicy cpuManagerPolicyOptions
cpuManagerReconcilePeriod crashLoopBackOff draManagerReconcilePeriod
defaultPodSysctls enableContentionProfiling
enableControllerAttachDetach enableDebugFlagsHandler enableDebuggingHandlers enableProfilingHandler
enableServer enableSystemLogHandler enableSystemLogQuery enforceNodeAllocatable eventBurst
eventRecordQPS evictionHard evictionMaxPodGracePeriod evictionMinimumReclaim
evictionPressureTransitionPeriod evictionSoft evictionSoftGracePeriod failCgroupV1 failSwapOn
featureGates fileCheckFrequency hairpinMode healthzBindAddress healthzPort httpCheckFrequency
imageGCHighThresholdPercent imageGCLowThresholdPercent imageMaximumGCAge imageMinimumGCAge
imagePullCredentialsVerificationPolicy imageServiceEndpoint iptablesDropBit iptablesMasqueradeBit
kernelMemcgNotification kubeAPIBurst kubeAPIQPS kubeReserved kubeReservedCgroup kubeletCgroups
localStorageCapacityIsolation logging makeIPTablesUtilChains maxOpenFiles maxParallelImagePulls
maxPods memoryManagerPolicy memoryReservationPolicy memorySwap memoryThrottlingFactor
mergeDefaultEvictionSettings nodeLeaseDurationSeconds nodeStatusMaxImages nodeStatusReportFrequency
nodeStatusUpdateFrequency oomScoreAdj podCIDR podLogsDir podPidsLimit podsPerCore port
preloadedImagesVerificationAllowlist protectKernelDefaults providerID qosReserved readOnlyPort
registerNode registerWithTaints registryBurst registryPullQPS reservedMemory reservedSystemCPUs
resolvConf rotateCertificates runOnce runtimeRequestTimeout seccompDefault serializeImagePulls
serverTLSBootstrap showHiddenMetricsForVersion shutdownGracePeriod shutdownGracePeriodByPodPriority
shutdownGracePeriodCriticalPods singleProcessOOMKill staticPodPath staticPodURL staticPodURLHeader
streamingConnectionIdleTimeout syncFrequency systemCgroups systemReserved systemReservedCgroup
tlsCertFile tlsCipherSuites tlsCurvePreferences tlsMinVersion tlsPrivateKeyFile
topologyManagerPolicy topologyManagerPolicyOptions topologyManagerScope tracing userNamespaces
volumePluginDir volumeStatsAggPeriod
"""


def test_every_documented_field_is_known_once() -> None:
    known = [*USED, *FIXED, *MOOT, *STRUCTURES, *TOGETHER]
    assert sorted(known) == sorted(DOCUMENTED.split())
    fields = KubeletConfig.__dataclass_fields__
    assert all(field.attribute in fields for field in USED.values())


@pytest.mark.parametrize("name", FIXED)
def test_what_is_fixed_takes_its_value_and_no_other(name: str) -> None:
    for value in FIXED[name].values:
        assert parse({**HEAD, name: value}) == KubeletConfig()
    with pytest.raises(ConfigurationError, match=f"{name}: 'other' is not supported"):
        parse({**HEAD, name: "other"})


def test_what_changes_nothing_is_reported() -> None:
    made = parse({**HEAD, "hairpinMode": "hairpin-veth", "contentType": "application/json"})
    assert [note.partition(" ")[0] for note in made.notes] == ["hairpinMode", "contentType"]


def test_zeros_mean_the_default_as_kubeadm_writes_them() -> None:
    """This is the output of `kubeadm config print init-defaults`, without the parts for a certain machine."""
    zeros = dict.fromkeys(
        (
            *("cpuManagerReconcilePeriod", "evictionPressureTransitionPeriod", "fileCheckFrequency"),
            *("httpCheckFrequency", "imageMaximumGCAge", "imageMinimumGCAge", "nodeStatusReportFrequency"),
            *("nodeStatusUpdateFrequency", "runtimeRequestTimeout", "shutdownGracePeriod", "syncFrequency"),
            *("shutdownGracePeriodCriticalPods", "streamingConnectionIdleTimeout", "volumeStatsAggPeriod"),
        ),
        "0s",
    )
    webhook = {"cacheAuthorizedTTL": "0s", "cacheUnauthorizedTTL": "0s"}
    made = parse(
        {
            **HEAD,
            **zeros,
            "authentication": {
                "anonymous": {"enabled": False},
                "webhook": {"cacheTTL": "0s", "enabled": True},
            },
            "authorization": {"mode": "Webhook", "webhook": webhook},
            "containerRuntimeEndpoint": "",
            "crashLoopBackOff": {},
            "logging": {"flushFrequency": 0, "options": {"json": {"infoBufferSize": "0"}}, "verbosity": 0},
            "memorySwap": {},
        }
    )
    assert replace(made, notes=()) == KubeletConfig()


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"podPidsLimit": 64, "seccompDefault": True}, {"pod_pids": 64, "seccomp_default": True}),
        ({"nodeStatusUpdateFrequency": "5s"}, {"node_status_update": 5.0, "node_status_report": 5.0}),
        ({"serializeImagePulls": True}, {"serialize_pulls": True, "parallel_pulls": 1}),
        ({"serializeImagePulls": False}, {"serialize_pulls": False, "parallel_pulls": None}),
        ({"maxParallelImagePulls": 3}, {"serialize_pulls": False, "parallel_pulls": 3}),
        ({"serializeImagePulls": True, "maxParallelImagePulls": 1}, {"parallel_pulls": 1}),
        ({"imageGCLowThresholdPercent": 84}, {"image_gc_low": 84}),
        ({"enforceNodeAllocatable": ["pods"]}, {}),
        ({"cgroupsPerQOS": False, "enforceNodeAllocatable": []}, {"cgroups_per_qos": False, "enforced": ()}),
        ({"evictionHard": {}}, {"eviction_hard": {}}),
        ({"evictionHard": {}, "mergeDefaultEvictionSettings": True}, {}),
        ({"readOnlyPort": 10255}, {"read_only_port": 10255}),
        ({"crashLoopBackOff": {"maxContainerRestartPeriod": "20s"}}, {"crash_max": 20.0}),
        ({"userNamespaces": {"idsPerPod": 131072}}, {"users_per_pod": 131072}),
        (
            {"evictionHard": {"memory.available": "1Gi", "nodefs.available": "0%"}},
            {"eviction_hard": {"memory.available": "1Gi"}},
        ),
        ({"featureGates": {"ImageVolume": True}}, {"feature_gates": ("ImageVolume=True",)}),
        ({"featureGates": {"SystemdWatchdog": True}}, {}),
        ({"healthzPort": 0, "logging": {"verbosity": 4}}, {"healthz_port": 0, "verbosity": 4}),
    ],
)
def test_what_fields_mean(fields: dict[str, Any], expected: dict[str, Any]) -> None:
    assert parse({**HEAD, **fields}) == replace(KubeletConfig(), **expected)


def test_defaults_are_merged_on_request() -> None:
    requested = {"evictionHard": {"memory.available": "1Gi"}, "mergeDefaultEvictionSettings": True}
    made = parse({**HEAD, **requested}).eviction_hard
    assert (made["memory.available"], made["nodefs.available"]) == ("1Gi", "10%")


def test_the_machine_must_be_as_the_file_says(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "swaps").write_text("Filename Type Size Used Priority\n")
    preflight.check(KubeletConfig(), tmp_path, tmp_path)
    with pytest.raises(ConfigurationError, match="failCgroupV1: false"):
        preflight.check(KubeletConfig(fail_cgroup_v1=True), tmp_path, tmp_path)
    with pytest.raises(ConfigurationError, match="overcommit_memory is absent, not 1"):
        preflight.check(KubeletConfig(protect_kernel_defaults=True), tmp_path, tmp_path)
    (tmp_path / "swaps").write_text("Filename Type Size Used Priority\n/swap file 1 0 -2\n")
    with pytest.raises(ConfigurationError, match="running with swap on is not supported"):
        preflight.check(KubeletConfig(), tmp_path, tmp_path)
    preflight.check(KubeletConfig(fail_swap_on=False), tmp_path, tmp_path)


def test_flags_win_over_the_file(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text(f"kind: KubeletConfiguration\napiVersion: {GROUP_VERSION}\ncgroupRoot: /a\nport: 1\n")
    argv = [
        "--config",
        str(file),
        "--kubeconfig",
        "k",
        "--cgroup-root",
        "/b",
        "--node-ip",
        "10.0.0.1,fd00::2",
    ]
    settings = app.settings_from(app.declare_flags().parse([*argv, "--hostname-override", "w"]))
    assert (settings.config.cgroup_root, settings.config.port) == ("/b", 1)
    assert (settings.node_name, settings.node_ips) == ("w", ("10.0.0.1", "fd00::2"))


def test_a_bad_configuration_exits_with_status_two(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "config.yaml"
    file.write_text("kind: Nothing\n")
    assert app.main(["--config", str(file), "--kubeconfig", "k"]) == 2
    assert "KubeletConfiguration" in capsys.readouterr().err


def test_node_labels_come_from_their_flag() -> None:
    def labels(text: str) -> object:
        argv = ["--kubeconfig=k", "--node-ip=10.0.0.1", f"--node-labels={text}"]
        return app.settings_from(app.declare_flags().parse(argv)).labels

    assert labels("disk=ssd, example.org/empty=") == {"disk": "ssd", "example.org/empty": ""}
    with pytest.raises(ConfigurationError, match="--node-labels"):
        labels("disk=two words")
    assert labels("node.kubernetes.io/pool=a") == {"node.kubernetes.io/pool": "a"}
    with pytest.raises(ConfigurationError, match=r"\[node-role.kubernetes.io/worker\]"):
        labels("node-role.kubernetes.io/worker=")


@pytest.mark.parametrize("flag", ["10.0.0.1,10.0.0.2", "10.0.0.1,::", "10.0.0.1,fd00::1,fd00::2"])
def test_two_addresses_must_be_one_of_each_family(flag: str) -> None:
    with pytest.raises(ConfigurationError, match="--node-ip"):
        address.choose_node_ips(flag, "node")


def configured(*argv: str) -> KubeletConfig:
    return flags.configuration(app.declare_flags().parse(argv))


@pytest.mark.parametrize(
    ("flag", "changes"),
    [
        ("--max-pods=200", {"max_pods": 200}),
        ("--cluster-dns=10.0.0.1,10.0.0.2", {"cluster_dns": ("10.0.0.1", "10.0.0.2")}),
        ("--pod-manifest-path=/m", {"static_pod_path": "/m"}),
        ("--anonymous-auth", {"anonymous": True}),
        ("--register-node=false", {"register_node": False}),
        ("--sync-frequency=2m", {"sync_frequency": 120.0}),
        ("--kube-reserved=cpu=1,memory=1Gi", {"kube_reserved": {"cpu": "1", "memory": "1Gi"}}),
        ("--eviction-hard=memory.available<5%", {"eviction_hard": {"memory.available": "5%"}}),
        ("--register-with-taints=a:NoExecute", {"taints": ({"key": "a", "effect": "NoExecute"},)}),
        ("--feature-gates=KubeletInUserNamespace=true", {"feature_gates": ("KubeletInUserNamespace=True",)}),
    ],
)
def test_a_flag_overrides_only_its_field(tmp_path: Path, flag: str, changes: dict[str, Any]) -> None:
    document = {**HEAD, "maxPods": 9, "authentication": {"x509": {"clientCAFile": "/ca"}}}
    (tmp_path / "config").write_text(json.dumps(document))
    assert configured(f"--config={tmp_path}/config", flag) == replace(parse(document), **changes)


def test_the_fields_of_memory_qos_need_its_gate() -> None:
    fields = {**HEAD, "memoryThrottlingFactor": 0.8, "memoryReservationPolicy": "TieredReservation"}
    made = parse(fields)
    assert (made.memory_throttling, made.memory_reservation, made.notes) == (0.8, "TieredReservation", ())
    assert parse(configz.document(made, "cgroupfs")).memory_throttling == 0.8
    off = {"featureGates": {"MemoryQoS": False}}
    assert "changes nothing" in parse({**HEAD, **off, "memoryThrottlingFactor": 0.9}).notes[0]
    for wrong, message in (
        (off, "memoryReservationPolicy: needs the feature gate MemoryQoS"),
        ({"memoryThrottlingFactor": 0}, "memoryThrottlingFactor: 0 must be greater than 0"),
        ({"defaultPodSysctls": {"kernel.sem": "1"}}, "defaultPodSysctls: .* is not supported"),
    ):
        with pytest.raises(ConfigurationError, match=message):
            parse({**fields, **wrong})


def test_each_flag_of_the_table_has_a_field() -> None:
    fields = {field.partition(".")[0] for field, _ in flags.FIELDS.values()}
    assert fields <= {*USED, *FIXED, *MOOT, *STRUCTURES, *TOGETHER}
    assert configured() == KubeletConfig()


@pytest.mark.parametrize(
    ("flag", "words"),
    [
        ("--cgroup-driver=other", "cgroupDriver: 'other' is not supported"),
        ("--kube-reserved=cpu", "--kube-reserved: 'cpu' is not KEY=VALUE"),
        ("--register-with-taints=a=b", "is not KEY=VALUE:EFFECT"),
    ],
)
def test_a_bad_value_of_a_flag_is_named(flag: str, words: str) -> None:
    with pytest.raises(ConfigurationError, match=words):
        configured(flag)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {
            "maxPods": 7,
            "syncFrequency": "90s",
            "clusterDNS": ["10.0.0.10"],
            "cpuCFSQuota": False,
            "resolvConf": "",
        },
        {
            "shutdownGracePeriod": "30s",
            "evictionHard": {"memory.available": "1Gi"},
            "serializeImagePulls": True,
        },
        {"tracing": {"samplingRatePerMillion": 5}, "readOnlyPort": 10255},
        {"authentication": {"anonymous": {"enabled": True}}, "authorization": {"mode": "AlwaysAllow"}},
    ],
)
def test_configz_shows_a_configuration_with_the_same_effect(fields: dict[str, Any]) -> None:
    config = parse({"kind": "KubeletConfiguration", "apiVersion": GROUP_VERSION, **fields})
    document = json.loads(json.dumps(configz.document(config, "cgroupfs")))
    assert parse(document) == config
    assert (document["cgroupDriver"], document["nodeStatusUpdateFrequency"]) == ("cgroupfs", "10s")
    assert configz.document(config, "systemd")["cgroupDriver"] == "systemd"


def test_drop_ins_override_the_file_in_order_and_flags_override_them(tmp_path: Path) -> None:
    files = {
        "config": {"maxPods": 1, "port": 1, "clusterDNS": ["10.0.0.1"], "kubeReserved": {"cpu": "1"}},
        "d/9-last.conf": {"maxPods": 3, "port": None, "evictionHard": {"memory.available": "1Gi"}},
        "d/10-first.conf": {"maxPods": 2, "clusterDNS": ["10.0.0.2"], "clusterDomain": "file"},
        "d/below/a.conf": {"kubeReserved": {"memory": "1Gi"}},
        "d/skipped.yaml": {"maxPods": 4},
    }
    (tmp_path / "d/below").mkdir(parents=True)
    for name, fields in files.items():
        (tmp_path / name).write_text(json.dumps({**HEAD, **fields}))
    argv = [f"--config={tmp_path}/config", f"--config-dir={tmp_path}/d", "--cluster-domain=flag"]
    made = flags.configuration(app.declare_flags().parse(argv))
    assert (made.max_pods, made.port, made.cluster_domain) == (3, 10250, "flag")
    assert (made.cluster_dns, made.kube_reserved) == (("10.0.0.2",), {"cpu": "1", "memory": "1Gi"})
    assert made.eviction_hard == {**KubeletConfig().eviction_hard, "memory.available": "1Gi"}


@pytest.mark.parametrize(("folder", "words"), [(".", "a.conf:1: needs apiVersion"), ("d", "not a directory")])
def test_a_wrong_drop_in_is_named(tmp_path: Path, folder: str, words: str) -> None:
    (tmp_path / "a.conf").write_text("maxPods: 7")
    with pytest.raises(ConfigurationError, match=words):
        flags.configuration(app.declare_flags().parse([f"--config-dir={tmp_path / folder}"]))


def test_relative_paths_start_at_the_file(tmp_path: Path) -> None:
    fields = {"staticPodPath": "pods", "resolvConf": "", "authentication": {"x509": {"clientCAFile": "ca"}}}
    (tmp_path / "config").write_text(json.dumps({**HEAD, **fields}))
    made = parse(decode(load(tmp_path / "config")))
    assert (made.static_pod_path, made.client_ca_file, made.resolv_conf) == (
        f"{tmp_path}/pods",
        f"{tmp_path}/ca",
        "",
    )


@pytest.mark.parametrize(
    ("flag", "resolved", "expected"),
    [
        ("10.0.0.9", ["10.0.0.2"], "10.0.0.9"),
        ("", ["127.0.1.1", "10.9.9.9", "10.0.0.2"], "10.0.0.2"),
        ("0.0.0.0", ["127.0.1.1"], "10.0.0.1"),
        ("::", [], "10.0.0.1"),
        ("10.0.9", [], "10.0.0.1"),
    ],
)
def test_the_nodes_address(
    monkeypatch: pytest.MonkeyPatch, flag: str, resolved: list[str], expected: str
) -> None:
    monkeypatch.setattr("socket.gethostbyname_ex", lambda name: (name, [], resolved))
    monkeypatch.setattr(address, "_is_own", lambda ip: ip != "10.9.9.9")
    monkeypatch.setattr(address, "_address_of_default_route", lambda: "10.0.0.1")
    assert address.choose_node_ips(flag, "node") == (expected,)


def test_a_folder_for_flexvolume_is_refused_only_if_it_has_a_driver(tmp_path: Path) -> None:
    config = parse({**HEAD, "volumePluginDir": str(tmp_path / "exec")})
    preflight.check(config, tmp_path)
    (tmp_path / "exec/example~nfs").mkdir(parents=True)
    with pytest.raises(ConfigurationError, match="volumePluginDir: FlexVolume is not supported"):
        preflight.check(config, tmp_path)
