"""All feature gates of Kubernetes 1.36, and what this cluster has of each. docs/api.md lists them.

Every daemon accepts a gate with its default, which is the same as leaving it out. Another value is accepted
only if it holds here; the exceptions get a line in the log.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

_SWITCHABLE = """
    AllowParsingUserUIDFromCertAuth APIResponseCompression AuthorizePodWebsocketUpgradeCreatePermission
    ClearingNominatedNodeNameAfterBinding ComponentFlagz ComponentStatusz ConstrainedImpersonation
    ContainerRestartRules CSIServiceAccountTokenSecrets DeploymentReplicaSetTerminatingReplicas EnvFiles
    HostnameOverride HPAConfigurableTolerance ImageVolume MutablePodResourcesForSuspendedJobs
    MutableSchedulingDirectivesForSuspendedJobs MutatingAdmissionPolicy NodeDeclaredFeatures
    NominatedNodeNameForExpectation OpenAPIEnums PodTopologyLabelsAdmission PortForwardWebsockets
    RelaxedServiceNameValidation RemoteRequestHeaderUID RestartAllContainersOnContainerExits
    ServiceAccountNodeAudienceRestriction StorageVersionHash StrictIPCIDRValidation
    StructuredAuthenticationConfigurationJWKSMetrics TokenRequestServiceAccountUIDValidation
    TranslateStreamCloseWebsocketRequests WatchList
    APIServerIdentity DRAResourceClaimGranularStatusAuthorization KubeletEnsureSecretPulledImages
"""
SWITCHABLE = tuple(_SWITCHABLE.split())
"""These are on, and can be turned off (features.py). Most take effect in the API server alone."""

OPTIONAL = {
    "AllowInsecureKubeletCertificateSigningRequests": "",
    "ClusterTrustBundle": "ClusterTrustBundles are not served",
    "ClusterTrustBundleProjection": "the kubelet does not mount a `clusterTrustBundle`",
    "ContainerStopSignals": "the kubelet ignores `stopSignal`",
    "CrossNamespaceVolumeDataSource": "",
    "HPAScaleToZero": "the autoscaler sets no condition `ScaledToZero`",
    "ImageVolumeWithDigest": "the kubelet reports no digests of volumes",
    "MaxUnavailableStatefulSet": "",
    "MutablePVNodeAffinity": "",
    "PodCertificateRequest": "its kind is not served, and the kubelet does not mount a `podCertificate`",
    "SELinuxMount": "the kubelet mounts only ReadWriteOncePod volumes with a label",
    "TaintTolerationComparisonOperators": "`Lt` and `Gt` tolerate no taint",
    "UserNamespacesHostNetworkSupport": "the kubelet does not declare it",
    "VolumeLimitScaling": "the scheduler ignores `preventPodSchedulingIfMissing`",
}
"""These are off, and the API server can turn them on. It then keeps and validates their fields, which is all
that a suite for envtest needs. A text says what a whole cluster lacks: other daemons refuse that gate."""

_WORKING = {
    "API server": """
        AggregatedDiscoveryRemoveBetaType AnonymousAuthConfigurableEndpoints AnyVolumeDataSource
        APIServerTracing AuthorizeNodeWithSelectors AuthorizeWithSelectors ConsistentListFromCache
        CRDObservedGenerationTracking CRDValidationRatcheting CustomResourceFieldSelectors
        ExternalServiceAccountTokenSigner LoggingBetaOptions MultiCIDRServiceAllocator
        RelaxedDNSSearchValidation RelaxedEnvironmentVariableValidation RetryGenerateName
        ServiceAccountTokenJTI ServiceAccountTokenNodeBinding ServiceAccountTokenNodeBindingValidation
        ServiceAccountTokenPodNodeInfo ServiceCIDRStatusFieldWiping StructuredAuthenticationConfiguration
        StructuredAuthorizationConfiguration
    """,
    "Controllers, scheduler and proxy": """
        AllowServiceExternalIPs ClientsAllowCARotation HonorPVReclaimPolicy JobBackoffLimitPerIndex
        JobManagedBy JobPodReplacementPolicy JobSuccessPolicy LogarithmicScaleDown MatchLabelKeysInPodAffinity
        MatchLabelKeysInPodTopologySpread MatchLabelKeysInPodTopologySpreadSelectorMerge NFTablesProxyMode
        NodeInclusionPolicyInPodTopologySpread OrderedNamespaceDeletion PodDeletionCost PodSchedulingReadiness
        PreferSameTrafficDistribution RecoverVolumeExpansionFailure VolumeAttributesClass
    """,
    "Devices": """
        DRAAdminAccess DRAPrioritizedList DRAResourceClaimDeviceStatus DRASchedulerFilterTimeout
        DRADeviceTaints DynamicResourceAllocation KubeletPodResourcesDynamicResources
    """,
    "Kubelet": """
        CustomCPUCFSQuotaPeriod DisableNodeKubeProxyVersion ExecProbeTimeout ExtendWebSocketsToKubelet
        GracefulNodeShutdown GracefulNodeShutdownBasedOnPodPriority ImageMaximumGCAge
        InPlacePodLevelResourcesVerticalScaling InPlacePodVerticalScaling
        InPlacePodVerticalScalingInitContainers KubeletCgroupDriverFromCRI KubeletCrashLoopBackOffMax
        KubeletFineGrainedAuthz KubeletPodResourcesGet KubeletPodResourcesListUseActivePods KubeletPSI
        KubeletSeparateDiskGC KubeletTracing MutableCSINodeAllocatableCount NodeLogQuery NodeSwap
        PodLevelResources PodLifecycleSleepAction PodLifecycleSleepActionAllowZero
        PodObservedGenerationTracking PodReadyToStartContainersCondition PreventStaticPodAPIReferences
        ProcMountType RecursiveReadOnlyMounts ReloadKubeletClientCAFile ReloadKubeletServerCertificateFile
        RotateKubeletServerCertificate SELinuxChangePolicy SELinuxMountReadWriteOncePod SidecarContainers
        SupplementalGroupsPolicy SystemdWatchdog PodLogsQuerySplitStreams UserNamespacesSupport
    """,
}
WORKING = {part: tuple(names.split()) for part, names in _WORKING.items()}
"""The features that are always on, by the part that has them."""

_INNER = """
    APIServingWithRoutine AtomicFIFO BtreeWatchCache ClientsAllowTLSCacheGC ConcurrentWatchObjectDecode
    ContextualLogging DeclarativeValidation DeclarativeValidationBeta DeclarativeValidationTakeover
    DetectCacheInconsistency DisableAllocatorDualWrite InformerResourceVersion InOrderInformers
    InOrderInformersBatchProcess KubeletInUserNamespace ListFromCacheSnapshot OpportunisticBatching
    PLEGOnDemandRelist ResilientWatchCacheInitialization SchedulerAsyncAPICalls SchedulerAsyncPreemption
    SchedulerPopFromBackoffQ SchedulerQueueingHints SeparateCacheWatchRPC SeparateTaintEvictionController
    SizeBasedListCostEstimate StaleControllerConsistencyDaemonSet StaleControllerConsistencyJob
    StaleControllerConsistencyReplicaSet StaleControllerConsistencyStatefulSet
    StatefulSetSemanticRevisionComparison StorageNamespaceIndex StreamingCollectionEncodingToJSON
    StreamingCollectionEncodingToProtobuf UnauthenticatedHTTP2DOSMitigation UnlockWhileProcessingFIFO
    WatchCacheInitializationPostStartHook WatchListClient WindowsCPUAndMemoryAffinity
    WindowsGracefulNodeShutdown WindowsHostNetwork WinDSR WinOverlay
"""
INNER = tuple(_INNER.split())
"""Gates that choose between two ways of Kubernetes' own code, or concern Windows. Both values hold."""

_ABSENT = {
    "UnknownVersionInteroperabilityProxy": "`--peer-ca-file` is refused",
    "ContainerCheckpoint": "`/checkpoint` returns 501",
    "CPUManager CPUManagerPolicyBetaOptions CPUManagerPolicyOptions DisableCPUQuotaWithExclusiveCPUs": (
        "`cpuManagerPolicy` other than `none` is refused"
    ),
    "DRAConsumableCapacity DRADeviceBindingConditions DRAPartitionableDevices": (
        "the scheduler refuses claims and devices with their fields"
    ),
    "DRAExtendedResource": "the scheduler refuses a pod that needs a class's `extendedResourceName`",
    "ResourceHealthStatus ResourceHealthStatusMessage": "a pod's status lacks the health of its devices",
    "KubeletServiceAccountTokenForCredentialProviders": "the flags for credential providers are refused",
    "MemoryManager": "`memoryManagerPolicy` other than `None` is refused",
    "StructuredAuthenticationConfigurationEgressSelector": "`egressSelectorType` is refused",
    "TopologyManager TopologyManagerPolicyBetaOptions TopologyManagerPolicyOptions": (
        "`topologyManagerPolicy` other than `none` is refused"
    ),
}
ABSENT = {tuple(names.split()): effect for names, effect in _ABSENT.items()}
"""The features that are on by default but missing here, with what a user sees."""

_OFF = """
    AllAlpha AllowDNSOnlyNodeCSR AllowOverwriteTerminationGracePeriodSeconds
    AllowUnsafeMalformedObjectDeletion CBORServingAndStorage ChangeContainerStatusOnKubeletRestart
    ClientsAllowCBOR ClientsPreferCBOR CloudControllerManagerWatchBasedRoutesReconciliation
    CloudControllerManagerWebhook ControllerManagerReleaseLeaderElectionLockOnExit CoordinatedLeaderElection
    CPUManagerPolicyAlphaOptions CRIListStreaming CSIVolumeHealth DRADeviceTaintRules DRAListTypeAttributes
    DRANodeAllocatableResources DRAResourcePoolStatus DRAWorkloadResourceClaims EventedPLEG GangScheduling
    GenericWorkload GitRepoVolumeDriver InPlacePodVerticalScalingExclusiveCPUs
    InPlacePodVerticalScalingExclusiveMemory KMSv1 KubeletRegistrationGetOnExistsOnly
    LocalStorageCapacityIsolationFSQuotaMonitoring LoggingAlphaOptions ManifestBasedAdmissionControlConfig
    MemoryQoS NativeHistograms PersistentVolumeClaimUnusedSinceTime PodAndContainerStatsFromCRI
    PodLevelResourceManagers PodsAPI QOSReserved ReduceDefaultCrashLoopBackOffDecay RuntimeClassInImageCriApi
    ShardedListAndWatch StorageCapacityScoring StorageVersionAPI StorageVersionMigrator
    TopologyAwareWorkloadScheduling TopologyManagerPolicyAlphaOptions WorkloadAwarePreemption WorkloadWithJob
"""
OFF = tuple(_OFF.split())
"""The features that are off by default, and missing here."""

_ON_SINCE = {
    35: """
        AuthorizePodWebsocketUpgradeCreatePermission ClearingNominatedNodeNameAfterBinding
        ContainerRestartRules CSIServiceAccountTokenSecrets DeploymentReplicaSetTerminatingReplicas EnvFiles
        HostnameOverride HPAConfigurableTolerance ImageVolume KubeletCrashLoopBackOffMax
        MutableCSINodeAllocatableCount NominatedNodeNameForExpectation PodTopologyLabelsAdmission
        KubeletEnsureSecretPulledImages StructuredAuthenticationConfigurationJWKSMetrics
    """,
    36: """
        ComponentFlagz ComponentStatusz ConstrainedImpersonation CRDObservedGenerationTracking
        CustomCPUCFSQuotaPeriod ExtendWebSocketsToKubelet InPlacePodLevelResourcesVerticalScaling
        InPlacePodVerticalScalingInitContainers MutablePodResourcesForSuspendedJobs
        MutableSchedulingDirectivesForSuspendedJobs MutatingAdmissionPolicy NodeDeclaredFeatures
        RelaxedServiceNameValidation ReloadKubeletClientCAFile RestartAllContainersOnContainerExits
        ServiceCIDRStatusFieldWiping StrictIPCIDRValidation
        DRADeviceTaints DRAResourceClaimGranularStatusAuthorization
    """,
}

VALUES = {
    **{name: True for names in (*WORKING.values(), SWITCHABLE, INNER) for name in names},
    **{name: False for names in (*ABSENT, OPTIONAL, OFF) for name in names},
}
MISSING = {name: effect for names, effect in ABSENT.items() for name in names}


def parse(items: Sequence[str]) -> dict[str, object]:
    """The names and values of `--feature-gates`. A value that is no boolean stays text."""
    booleans = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
    given: dict[str, object] = {}
    for item in filter(str.strip, items):
        name, _, text = item.strip().removeprefix("kube:").partition("=")
        given[name.strip()] = booleans.get(text.strip().lower(), text)
    return given


def as_flag(given: Mapping[str, object]) -> tuple[str, ...]:
    """The `featureGates` of a configuration file that can be switched, as items of `--feature-gates`."""
    return tuple(f"{name}={value}" for name, value in given.items() if name in (*SWITCHABLE, *OPTIONAL))


def turned_on_after(minor: int) -> list[str]:
    """The gates that are on here, and that were off by default in this version."""
    return [name for since, names in _ON_SINCE.items() if since > minor for name in names.split()]


def refusal(name: str, value: object) -> str:
    """The message for a gate that is unknown, or cannot have this value."""
    if name not in VALUES and name != "AllBeta":  # either of its values would switch fixed gates
        return f"unrecognized feature gate: {name}"
    message = f"{name} cannot be set to {str(value).lower() or 'nothing'}"
    if value is True and name in OPTIONAL:
        return f"{message}: only the API server has it, and {OPTIONAL[name]}"
    if value is True:
        return f"{message}: Hardway does not implement it"
    if value is False:
        return f"{message}: it is always on here"
    return message


def accepts(name: str, value: object, *, in_apiserver: bool = False) -> bool:
    """True if a flag or file may give a gate this value."""
    if name not in VALUES or not isinstance(value, bool):
        return False
    if name in SWITCHABLE:  # tools give all daemons the same gates
        return True
    if name in OPTIONAL:
        return not value or in_apiserver or not OPTIONAL[name]
    return value is VALUES[name] or name in INNER or name in MISSING


def notes(given: Mapping[str, object]) -> list[str]:
    """A line for the log about each accepted value that lacks its full effect."""
    lines = []
    for name, effect in MISSING.items():
        if given.get(name) is True:
            lines.append(f"feature gate {name} is not implemented: {effect}")
    for name, lack in OPTIONAL.items():
        if lack and given.get(name) is True:
            lines.append(f"feature gate {name} only lets the API store its fields: {lack}")
    return lines
