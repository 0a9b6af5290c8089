"""The feature gates of Kubernetes that concern nodes and pods. None can be switched here.

The kubelet's configuration accepts each with its one value, and docs/api.md lists them.
"""

from __future__ import annotations

WORKING = (
    *("ComponentFlagz", "ComponentStatusz", "ContainerRestartRules", "CSIServiceAccountTokenSecrets"),
    *("EnvFiles", "GracefulNodeShutdown", "GracefulNodeShutdownBasedOnPodPriority", "HostnameOverride"),
    *("ImageMaximumGCAge", "ImageVolume", "InPlacePodLevelResourcesVerticalScaling"),
    *("InPlacePodVerticalScaling", "InPlacePodVerticalScalingInitContainers", "KubeletCrashLoopBackOffMax"),
    *("KubeletFineGrainedAuthz", "KubeletPodResourcesGet", "KubeletPSI", "NodeLogQuery", "NodeSwap"),
    *("PodLevelResources", "PodLifecycleSleepAction", "PodLifecycleSleepActionAllowZero"),
    *("PodObservedGenerationTracking", "PodReadyToStartContainersCondition"),
    *("PreventStaticPodAPIReferences", "ProcMountType", "RecursiveReadOnlyMounts"),
    *("RelaxedEnvironmentVariableValidation", "ReloadKubeletServerCertificateFile"),
    *("RestartAllContainersOnContainerExits", "RotateKubeletServerCertificate", "SELinuxChangePolicy"),
    *("SELinuxMountReadWriteOncePod", "SidecarContainers", "SupplementalGroupsPolicy"),
    "UserNamespacesSupport",
)
DECLARED = (
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
)
"""The features in a node's `status.declaredFeatures`. The real scheduler and API server look for them."""

ABSENT = {
    "ContainerCheckpoint": "`/checkpoint` answers 501",
    "CPUManager": "`cpuManagerPolicy` other than `none` is refused",
    "DynamicResourceAllocation": "a pod with `resourceClaims` is not scheduled, and a kubelet rejects it",
    "KubeletEnsureSecretPulledImages": "`imagePullCredentialsVerificationPolicy` can only be `NeverVerify`",
    "KubeletServiceAccountTokenForCredentialProviders": "the flags for credential providers are refused",
    "KubeletTracing": "`tracing` is refused",
    "MemoryManager": "`memoryManagerPolicy` other than `None` is refused",
    "MutableCSINodeAllocatableCount": "`nodeAllocatableUpdatePeriodSeconds` of a CSIDriver has no effect",
    "TopologyManager": "`topologyManagerPolicy` other than `none` is refused",
}
"""Features that Kubernetes has by default and this kubelet lacks, each with what a user sees."""

OFF = ("MemoryQoS", "QOSReserved")
VALUES = {**dict.fromkeys(WORKING, True), **dict.fromkeys((*ABSENT, *OFF), False)}
