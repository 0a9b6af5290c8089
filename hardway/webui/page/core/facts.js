// Extracts the most frequently needed facts about an object. Does no I/O.

const pairs = (map) => Object.entries(map ?? {}).map(([key, value]) => `${key}=${value}`).join(", ");
const each = (list, say) => (list ?? []).map(say).filter(Boolean).join(", ");
const port = ({ name, port: number, targetPort, nodePort, protocol }) =>
  `${name ? `${name} ` : ""}${number}/${protocol ?? "TCP"} → ${targetPort ?? number}${nodePort ? `, on nodes ${nodePort}` : ""}`;
const outside = (status) => each(status.loadBalancer?.ingress, (one) => one.ip ?? one.hostname);

const FACTS = {
  pods: (spec, status) => ({
    Node: spec.nodeName, IP: each(status.podIPs, (one) => one.ip) || status.podIP, Phase: status.phase,
    "Service account": spec.serviceAccountName, "QoS class": status.qosClass,
  }),
  services: (spec, status) => ({
    Type: spec.type, Address: each(spec.clusterIPs, String) || spec.externalName, Outside: outside(status),
    Ports: (spec.ports ?? []).map(port).join("; "), Selector: pairs(spec.selector) || "none",
  }),
  nodes: (spec, status) => ({
    Addresses: each(status.addresses, (one) => one.address), "Pod range": spec.podCIDR, Cordoned: spec.unschedulable && "yes",
    Taints: each(spec.taints, (one) => `${one.key}${one.value ? `=${one.value}` : ""}:${one.effect}`),
    Capacity: pairs(status.capacity), Allocatable: pairs(status.allocatable),
  }),
  persistentvolumeclaims: (spec, status) => ({
    Phase: status.phase, Volume: spec.volumeName, Class: spec.storageClassName, Capacity: status.capacity?.storage,
  }),
  "ingresses.networking.k8s.io": (spec, status) => ({ Hosts: each(spec.rules, (one) => one.host), Outside: outside(status) }),
  "cronjobs.batch": (spec, status) => ({ Schedule: spec.schedule, Suspended: spec.suspend && "yes", "Last run": status.lastScheduleTime }),
};

// Returns a workload's desired and ready pod counts.
const counts = (spec, status) => [status.desiredNumberScheduled ?? spec.replicas, status.numberReady ?? status.readyReplicas ?? 0];

function ofWorkload(spec, status) {
  const [wanted, ready] = counts(spec, status);
  const containers = spec.template?.spec?.containers;
  return containers ? { Ready: wanted !== undefined && `${ready} of ${wanted}`, Images: each(containers, (one) => one.image) } : {};
}

// Returns pairs of a label and a value.
export const factsOf = (id, { spec, status }) =>
  Object.entries((FACTS[id] ?? ofWorkload)(spec ?? {}, status ?? {})).filter(([, value]) => value);

const condition = (status, type, value) => status.conditions?.find((one) => one.type === type && one.status === value);

// The Services that have a ready endpoint and a port, each as `namespace/name`.
export const servedServices = (slices) => new Set(slices
  .filter(({ endpoints, ports }) => ports?.length && endpoints?.some((one) => one.conditions?.ready !== false))
  .map(({ metadata }) => `${metadata.namespace}/${metadata.labels?.["kubernetes.io/service-name"]}`));

// Returns true if an object may have a problem that is worth diagnosing. `served` is the result of servedServices, once it is known.
export function isSuspect(id, { metadata, spec = {}, status = {} }, served) {
  if (id === "ingresses.networking.k8s.io") return true;  // its status says nothing about its backends
  if (id === "services") return served?.has(`${metadata.namespace}/${metadata.name}`) === false || (spec.type === "LoadBalancer" && !outside(status));
  if (id === "nodes") return !condition(status, "Ready", "True") || Boolean(spec.taints?.length);
  if (id === "persistentvolumeclaims") return status.phase !== "Bound";
  if (id === "jobs.batch") return !condition(status, "Complete", "True") && !status.ready;
  const [wanted, ready] = counts(spec, status);
  return ready < wanted || Boolean(condition(status, "ReplicaFailure", "True") ?? condition(status, "Progressing", "False"));
}

// Returns the fields that the page lists for an object. The content of Secrets and ConfigMaps is shown separately.
export function fieldsOf(id, { apiVersion, kind, metadata, status, ...others }) {
  const { managedFields, name, namespace, annotations, ...about } = metadata;
  // kubectl's last-applied annotation repeats the whole object, including a Secret's content.
  const { "kubectl.kubernetes.io/last-applied-configuration": copy, ...notes } = annotations ?? {};
  if (id === "secrets" || id === "configmaps") delete others.data;
  return { ...(status && { status }), ...others, metadata: { ...about, ...(Object.keys(notes).length && { annotations: notes }) } };
}
