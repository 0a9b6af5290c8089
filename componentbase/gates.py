"""All feature gates of Kubernetes, and what this cluster has of each. docs/api.md lists them.

Every daemon accepts a gate with its default, which is the same as leaving it out. Another value is accepted
only if it holds here; the exceptions get a line in the log.

A row of the table has a gate and its state:

    switch    on, and can be turned off (features.py)
    optional  off. The API server can turn it on, and then keeps and validates its fields, which is all that a
              suite for envtest needs. A text says what a whole cluster lacks: other daemons refuse that gate.
    on        always on
    inner     chooses between two ways of Kubernetes' own code, or concerns Windows. Both values hold.
    absent    on in Kubernetes, but missing here. The text says what a user sees.
    off       off in Kubernetes, and missing here

`since=37` means that the gate is off by default in older versions. `removed=37` means that only a daemon of
an older version accepts it. Delete the mark, or the removed row, once no such version can be emulated.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from componentbase import version

_TABLE = """
AggregatedDiscoveryRemoveBetaType on
AllAlpha off
AllowDNSOnlyNodeCSR off
AllowInsecureKubeletCertificateSigningRequests optional
AllowOverwriteTerminationGracePeriodSeconds off
AllowParsingUserUIDFromCertAuth switch
AllowServiceExternalIPs on
AllowUnsafeMalformedObjectDeletion switch since=37
AnonymousAuthConfigurableEndpoints on removed=37
AnyVolumeDataSource on removed=37
APIResponseCompression switch
APIServerIdentity switch
APIServerTracing on removed=37
APIServerWebhookAuthenticationToken off
APIServingWithRoutine inner
AtomicFIFO inner since=36
AtomicWriteVolumeUserFields off
AuthorizeNodeWithSelectors on removed=37
AuthorizePodWebsocketUpgradeCreatePermission switch since=35
AuthorizeWithSelectors on removed=37
BtreeWatchCache inner removed=37
CBORServingAndStorage off
ChangeContainerStatusOnKubeletRestart off
ClearingNominatedNodeNameAfterBinding switch since=35
ClientsAllowCARotation on since=36
ClientsAllowCBOR off
ClientsAllowTLSCacheGC inner since=36
ClientsPreferCBOR off
CloudControllerManagerWatchBasedRoutesReconciliation off
CloudControllerManagerWebhook off
ClusterTrustBundle switch since=37
ClusterTrustBundleProjection switch since=37
ComponentFlagz switch since=36
ComponentStatusz switch since=36
CompositePodGroup off
ConcurrentWatchObjectDecode inner since=37
ConsistentListFromCache on removed=37
ConsistentListFromCacheSkipTimeoutFallback off
ConstrainedImpersonation switch since=36
ContainerCheckpoint absent: `/checkpoint` returns 501
ContainerRestartRules switch since=35
ContainerStopSignals optional: the kubelet ignores `stopSignal`
ContextualLogging inner
ControllerManagerReleaseLeaderElectionLockOnExit off
CoordinatedLeaderElection off
CPUManager absent removed=37: `cpuManagerPolicy` other than `none` is refused
CPUManagerPolicyAlphaOptions off
CPUManagerPolicyBetaOptions absent: `cpuManagerPolicy` other than `none` is refused
CPUManagerPolicyOptions absent: `cpuManagerPolicy` other than `none` is refused
CRDObservedGenerationTracking on since=36
CRDValidationRatcheting on
CRIListStreaming off
CrossNamespaceVolumeDataSource optional
CSIServiceAccountTokenSecrets switch since=35
CSIVolumeHealth off
CustomCPUCFSQuotaPeriod on since=36
CustomResourceFieldSelectors on
DeclarativeValidation inner
DeclarativeValidationBeta inner since=36
DeclarativeValidationTakeover inner
DefaultPodSysctls off
DeploymentReplicaSetTerminatingReplicas switch since=35
DetectCacheInconsistency inner
DisableAllocatorDualWrite inner
DisableCPUQuotaWithExclusiveCPUs absent: `cpuManagerPolicy` other than `none` is refused
DisableNodeKubeProxyVersion on
DRAAdminAccess on
DRAConsumableCapacity absent since=36: the scheduler refuses claims and devices with their fields
DRADerivedAttributes off
DRADeviceBindingConditions absent since=36: the scheduler refuses claims and devices with their fields
DRADeviceCompatibilityGroups off
DRADeviceTaintRules switch since=37
DRADeviceTaints on since=36
DRAExtendedResource switch since=36
DRAFractionalCapacityRange absent since=37: the scheduler refuses claims and devices with their fields
DRAListTypeAttributes off
DRANodeAllocatableResources off
DRAOptionalNodeOperations off
DRAPartitionableDevices absent since=36: the scheduler refuses claims and devices with their fields
DRAPartitionableDevicesType off
DRAPrioritizedList on
DRAResourceClaimDeviceStatus on
DRAResourceClaimGranularStatusAuthorization switch since=36
DRAResourcePoolStatus off
DRASchedulerFilterTimeout on
DRAWorkloadResourceClaims off
DynamicResourceAllocation on
EmptyDirVolumeMode off
EnvFiles switch since=35
EtcdRangeStream switch since=37
EventedPLEG off
EvictionRequestAPI off
ExcludeAdmissionWebhookVirtualResources switch since=37
ExecProbeTimeout on
ExtendWebSocketsToKubelet on since=36
ExternalServiceAccountTokenSigner on
GangScheduling off removed=37
GenericWorkload off
GitRepoVolumeDriver off
GracefulNodeShutdown on
GracefulNodeShutdownBasedOnPodPriority on
GRPCContainerProbeTLS off
H2CContainerProbe off
HonorPVReclaimPolicy on removed=37
HostnameOverride switch since=35
HPAConfigurableTolerance switch since=35
HPAGeneration switch since=37
HPAOptimizedSelectorStore inner since=37
HPAScaleToZero switch since=37
HugepageAwareEviction on since=37
ImageMaximumGCAge on
ImageVolume switch since=35
ImageVolumeWithDigest optional: the kubelet reports no digests of volumes
InformerResourceVersion inner since=35
InOrderInformers inner
InOrderInformersBatchProcess inner since=35
InPlacePodLevelResourcesVerticalScaling on since=36
InPlacePodVerticalScaling on
InPlacePodVerticalScalingExclusiveCPUs off
InPlacePodVerticalScalingExclusiveMemory off
InPlacePodVerticalScalingInitContainers on since=36
InPlacePodVerticalScalingMemoryBackedVolumes off
InPlacePodVerticalScalingSchedulerPreemption off
InterPodAffinityHostnameFastPath inner
JobBackoffLimitPerIndex on removed=37
JobManagedBy on
JobPodReplacementPolicy on removed=37
JobSuccessPolicy on removed=37
KMSv1 off
KubeletAllocatedPodsEndpoint off
KubeletCgroupDriverFromCRI on
KubeletCrashLoopBackOffMax on since=35
KubeletEnsureSecretPulledImages switch since=35
KubeletFineGrainedAuthz on
KubeletInUserNamespace switch since=37
KubeletPodResourcesDynamicResources on
KubeletPodResourcesGet on
KubeletPodResourcesListUseActivePods on
KubeletPSI on
KubeletRegistrationGetOnExistsOnly off
KubeletSeparateDiskGC on
KubeletServiceAccountTokenForCredentialProviders absent: the flags for credential providers are refused
KubeletTracing on
KubeProxyIPVS switch
KubeProxyNFTablesLocalhostNodePorts off
ListFromCacheSnapshot inner
LocalStorageCapacityIsolationFSQuotaMonitoring off
LogarithmicScaleDown on removed=37
LoggingAlphaOptions off
LoggingBetaOptions on
ManifestBasedAdmissionControlConfig switch since=37
MatchLabelKeysInPodAffinity on
MatchLabelKeysInPodTopologySpread on
MatchLabelKeysInPodTopologySpreadSelectorMerge on
MaxUnavailableStatefulSet switch since=37
MemoryManager absent removed=37: `memoryManagerPolicy` other than `None` is refused
MemoryQoS switch since=37
MultiCIDRServiceAllocator on
MutableCSINodeAllocatableCount on since=35
MutablePodResourcesForSuspendedJobs switch since=36
MutablePVNodeAffinity optional
MutableSchedulingDirectivesForSuspendedJobs switch since=36
MutatingAdmissionPolicy switch since=36
NativeHistograms absent since=37: `/metrics` serves only the text format, which has classic histograms
NFTablesNetlink inner since=37
NFTablesProxyMode on
NodeControllerLeaseCircuitBreaker switch since=37
NodeDeclaredFeatures switch since=36
NodeInclusionPolicyInPodTopologySpread on
NodeLifecycleConditions off
NodeLogQuery on since=36
NodeSwap on
NominatedNodeNameForExpectation switch since=35
OpenAPIEnums switch
OpportunisticBatching inner since=35
OrderedNamespaceDeletion on removed=37
PersistentVolumeClaimUnusedSinceTime switch since=37
PLEGOnDemandRelist inner since=36
PodAndContainerStatsFromCRI off
PodCertificateRequest switch since=37
PodDeletionCost on
PodGroupPreemptionPolicy off
PodLevelResourceManagers off
PodLevelResources on
PodLevelResourcesFixDefaulting switch since=37
PodLevelResourcesFixKubeletQOSClass switch since=37
PodLifecycleSleepAction on removed=37
PodLifecycleSleepActionAllowZero on removed=37
PodLogsQuerySplitStreams on
PodObservedGenerationTracking on
PodReadyToStartContainersCondition on
PodsAPI switch since=37
PodSchedulingReadiness on
PodTopologyLabelsAdmission switch since=35
PortForwardWebsockets switch
PreferSameTrafficDistribution on
PreventStaticPodAPIReferences on removed=37
ProcMountType on
QOSReserved off
RecoverVolumeExpansionFailure on
RecursiveReadOnlyMounts on
ReduceDefaultCrashLoopBackOffDecay off
RelaxedDNSSearchValidation on removed=37
RelaxedEnvironmentVariableValidation on
RelaxedServiceNameValidation switch since=36
ReloadKubeletClientCAFile on since=36
ReloadKubeletServerCertificateFile on
RemoteRequestHeaderUID switch
ResilientWatchCacheInitialization inner removed=37
ResourceHealthStatus switch since=36
ResourceHealthStatusMessage switch since=36
RestartAllContainersOnContainerExits switch since=36
RetryGenerateName on removed=37
RotateKubeletServerCertificate on
RuntimeClassInImageCriApi off
SchedulerAsyncAPICalls inner
SchedulerAsyncPreemption inner
SchedulerPopFromBackoffQ inner
SchedulerPreQueueingHints inner
SchedulerQueueingHints inner removed=37
SELinuxChangePolicy on
SELinuxMount switch since=37
SELinuxMountReadWriteOncePod on
SeparateCacheWatchRPC inner
SeparateTaintEvictionController inner
ServiceAccountNodeAudienceRestriction switch
ServiceAccountTokenJTI on
ServiceAccountTokenNodeBinding on
ServiceAccountTokenNodeBindingValidation on
ServiceAccountTokenPodNodeInfo on
ServiceCIDRStatusFieldWiping on since=36
ShardedListAndWatch off
SidecarContainers on removed=37
SizeBasedListCostEstimate inner
StaleControllerConsistencyDaemonSet inner since=36
StaleControllerConsistencyHPA inner since=37
StaleControllerConsistencyJob inner since=36
StaleControllerConsistencyReplicaSet inner since=36
StaleControllerConsistencyStatefulSet inner since=36
StatefulSetRecreateStrategy off
StatefulSetSemanticRevisionComparison inner
StorageCapacityScoring switch since=37
StorageNamespaceIndex inner
StorageVersionAPI off
StorageVersionHash switch
StorageVersionMigrator switch since=37
StreamingCollectionEncodingToJSON inner removed=37
StreamingCollectionEncodingToProtobuf inner removed=37
StrictIPCIDRValidation switch since=36
StructuredAuthenticationConfiguration on removed=37
StructuredAuthenticationConfigurationEgressSelector absent: `egressSelectorType` is refused
StructuredAuthenticationConfigurationJWKSMetrics switch since=35
StructuredAuthorizationConfiguration on removed=37
SupplementalGroupsPolicy on
SystemdWatchdog on
TaintTolerationComparisonOperators optional: `Lt` and `Gt` tolerate no taint
TokenRequestServiceAccountUIDValidation switch
TopologyAwareWorkloadScheduling off
TopologyManager absent removed=37: `topologyManagerPolicy` other than `none` is refused
TopologyManagerPolicyAlphaOptions off
TopologyManagerPolicyBetaOptions absent: `topologyManagerPolicy` other than `none` is refused
TopologyManagerPolicyOptions absent: `topologyManagerPolicy` other than `none` is refused
TranslateStreamCloseWebsocketRequests switch
UnauthenticatedHTTP2DOSMitigation inner
UnknownVersionInteroperabilityProxy absent since=36: `--peer-ca-file` is refused
UnlockWhileProcessingFIFO inner since=36
UserNamespacesHostNetworkSupport optional: the kubelet does not declare it
UserNamespacesSupport on
VolumeAttributesClass on
VolumeBindMountOptions off
VolumeLimitScaling switch since=37
WatchCacheInitializationPostStartHook inner since=36
WatchList switch
WatchListClient inner since=35
WatchListCompression switch since=37
WebhookRoundTripLoadBalancing on since=37
WindowsCPUAndMemoryAffinity inner
WindowsGracefulNodeShutdown inner
WindowsHostNetwork inner
WinDSR inner
WinOverlay inner
WorkloadAwarePreemption off removed=37
WorkloadWithJob off
"""


class Gate(NamedTuple):
    state: str
    text: str = ""
    since: int = 0
    removed: int | None = None


def _read(row: str) -> tuple[str, Gate]:
    words, _, text = row.partition(":")
    name, state, *marks = words.split()
    minors = {mark: int(minor) for mark, minor in (each.split("=") for each in marks)}
    return name, Gate(state, text.strip(), **minors)


GATES = dict(map(_read, _TABLE.replace("\n ", " ").strip().splitlines()))


def in_state(state: str) -> dict[str, str]:
    """The gates that have this state, with their texts."""
    return {name: gate.text for name, gate in GATES.items() if gate.state == state}


SWITCHABLE, OPTIONAL, MISSING = in_state("switch"), in_state("optional"), in_state("absent")
VALUES = {name: gate.state in ("switch", "on", "inner") for name, gate in GATES.items()}
"""What holds here by default, in the newest version."""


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
    return tuple(f"{name}={value}" for name, value in given.items() if name in SWITCHABLE | OPTIONAL)


def turned_on_after(minor: int) -> list[str]:
    """The gates that are on here, and that were off by default in this version."""
    return [name for name, gate in GATES.items() if gate.since > minor and VALUES[name]]


def is_known(name: str, minor: int = version.MINOR) -> bool:
    """False for a name that is no gate, or that this version has removed."""
    gate = GATES.get(name)
    return gate is not None and (gate.removed is None or minor < gate.removed)


def refusal(name: str, value: object, *, minor: int = version.MINOR) -> str:
    """The message for a gate that is unknown, or cannot have this value."""
    if name not in GATES and name != "AllBeta":  # either of its values would switch fixed gates
        return f"unrecognized feature gate: {name}"
    if name in GATES and not is_known(name, minor):
        return f"unrecognized feature gate: {name}, which 1.{GATES[name].removed} has removed"
    message = f"{name} cannot be set to {str(value).lower() or 'nothing'}"
    if value is True and name in OPTIONAL:
        return f"{message}: only the API server has it, and {OPTIONAL[name]}"
    if value is True:
        return f"{message}: Hardway does not implement it"
    if value is False:
        return f"{message}: it is always on here"
    return message


def accepts(name: str, value: object, *, in_apiserver: bool = False, minor: int = version.MINOR) -> bool:
    """True if a flag or file may give a gate this value."""
    if not is_known(name, minor) or not isinstance(value, bool):
        return False
    if name in SWITCHABLE:  # tools give all daemons the same gates
        return True
    if name in OPTIONAL:
        return not value or in_apiserver or not OPTIONAL[name]
    return value is VALUES[name] or GATES[name].state in ("inner", "absent")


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
