// Extracts the most frequently needed facts about an object. Does no I/O.

import { isMap, without } from "./json.js";

export const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

const pairs = (map) => Object.entries(map ?? {}).map(([key, value]) => `${key}=${value}`).join(", ");
const each = (list, say) => (list ?? []).map(say).filter(Boolean).join(", ");
const port = ({ name = "", port: number, targetPort = number, nodePort, protocol = "TCP" }) =>
  `${name} ${number}/${protocol} → ${targetPort}${nodePort ? `, node port ${nodePort}` : ""}`.trim();
const externalAddresses = (status) => each(status.loadBalancer?.ingress, (one) => one.ip ?? one.hostname);

const FACTS = {
  pods: (spec, status) => ({
    Node: spec.nodeName, IP: each(status.podIPs, (one) => one.ip) || status.podIP, Phase: status.phase,
    "Service account": spec.serviceAccountName, "QoS class": status.qosClass,
  }),
  services: (spec, status) => ({
    Type: spec.type, Address: each(spec.clusterIPs, String) || spec.externalName,
    "External address": externalAddresses(status),
    Ports: (spec.ports ?? []).map(port).join("; "), Selector: pairs(spec.selector) || "none",
  }),
  nodes: (spec, status) => ({
    Addresses: each(status.addresses, (one) => one.address), "Pod range": spec.podCIDR,
    Cordoned: spec.unschedulable && "yes",
    Taints: each(spec.taints, (one) => `${one.key}${one.value ? `=${one.value}` : ""}:${one.effect}`),
    Capacity: pairs(status.capacity), Allocatable: pairs(status.allocatable),
  }),
  persistentvolumeclaims: (spec, status) => ({
    Phase: status.phase, Volume: spec.volumeName, Class: spec.storageClassName, Capacity: status.capacity?.storage,
  }),
  "ingresses.networking.k8s.io": (spec, status) => ({
    Hosts: each(spec.rules, (one) => one.host), "External address": externalAddresses(status),
  }),
  "cronjobs.batch": (spec, status) => ({
    Schedule: spec.schedule, Suspended: spec.suspend && "yes", "Last run": status.lastScheduleTime,
  }),
};

// Returns a workload's desired and ready pod counts.
const counts = (spec, status) =>
  [status.desiredNumberScheduled ?? spec.replicas, status.numberReady ?? status.readyReplicas ?? 0];

function ofWorkload(spec, status) {
  const [wanted, ready] = counts(spec, status);
  const containers = spec.template?.spec?.containers;
  if (!containers) return {};
  const images = each(containers, (one) => one.image);
  return { Ready: wanted !== undefined && `${ready} of ${wanted}`, Images: images, Paused: spec.paused && "yes" };
}

// Returns pairs of a label and a value.
export const factsOf = (id, { spec, status }) =>
  Object.entries((FACTS[id] ?? ofWorkload)(spec ?? {}, status ?? {})).filter(([, value]) => value);

const condition = (status, type, value) => status.conditions?.find((one) => one.type === type && one.status === value);

// The Services that have a ready endpoint and a port, each as `namespace/name`.
export const servedServices = (slices) => new Set(slices
  .filter(({ endpoints, ports }) => ports?.length && endpoints?.some((one) => one.conditions?.ready !== false))
  .map(({ metadata }) => `${metadata.namespace}/${metadata.labels?.["kubernetes.io/service-name"]}`));

// Returns true if an object may have a problem that is worth diagnosing.
// `served` is the result of servedServices, once it is known.
export function isSuspect(id, { metadata, spec = {}, status = {} }, served) {
  if (id === "ingresses.networking.k8s.io") return true;  // its status says nothing about its backends
  if (id === "services") {
    const isUnserved = served?.has(`${metadata.namespace}/${metadata.name}`) === false;
    return isUnserved || (spec.type === "LoadBalancer" && !externalAddresses(status));
  }
  if (id === "nodes") return !condition(status, "Ready", "True") || Boolean(spec.taints?.length);
  if (id === "persistentvolumeclaims") return status.phase !== "Bound";
  if (id === "jobs.batch") return !condition(status, "Complete", "True") && !status.ready;
  const [wanted, ready] = counts(spec, status);
  return ready < wanted
    || Boolean(condition(status, "ReplicaFailure", "True") ?? condition(status, "Progressing", "False"));
}

// Returns the fields that the page lists for an object. The content of Secrets and ConfigMaps is shown separately.
export function fieldsOf(id, object) {
  const content = id === "secrets" || id === "configmaps" ? ["data"] : [];
  const metadata = without(object.metadata, ["managedFields", "name", "namespace", "annotations"]);
  // kubectl's annotation repeats the whole object, including a Secret's content.
  const annotations = without(object.metadata.annotations, [LAST_APPLIED]);
  return {
    ...(object.status && { status: object.status }),
    ...without(object, ["apiVersion", "kind", "metadata", ...content]),
    metadata: Object.keys(annotations).length ? { ...metadata, annotations } : metadata,
  };
}

// Returns the label selector of a workload or a Service as text, or "" if it has none.
// A custom resource may have anything in that field.
export function selectorOf({ spec }) {
  if (!isMap(spec?.selector) || !(spec.template || spec.ports || spec.clusterIP)) return "";
  const { matchLabels, matchExpressions } = spec.selector;
  const isExpression = (each) => typeof each?.operator === "string" && Array.isArray(each.values ?? []);
  if (matchExpressions && !(Array.isArray(matchExpressions) && matchExpressions.every(isExpression))) return "";
  const labels = matchLabels ?? (matchExpressions ? {} : spec.selector);
  const expressions = (matchExpressions || []).map(({ key, operator, values }) =>
    ({ Exists: key, DoesNotExist: `!${key}` })[operator] ?? `${key} ${operator.toLowerCase()} (${values ?? ""})`);
  return [...Object.entries(labels).map(([key, value]) => `${key}=${value}`), ...expressions].join(",");
}

export const controllerOf = ({ metadata }) => metadata.ownerReferences?.find((owner) => owner.controller);

export const fullName = ({ metadata: { namespace, name } }) => (namespace ? `${namespace}/${name}` : name);

export const count = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
