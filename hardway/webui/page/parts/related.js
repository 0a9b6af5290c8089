// What `kubectl describe` adds from other objects: a Service's endpoints, a node's pods, a claim's users, a namespace's limits.

import { observe } from "../core/api.js";
import { chip, element, section, table } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";
import { toObject } from "../core/route.js";
import { state } from "../core/pods.js";
import { quantity } from "./charts.js";

const listOf = (id, namespace, query = {}) => `${pathOf(byId(id), namespace)}?${new URLSearchParams(query)}`;
const linkTo = (id, object) => element("a", { href: toObject(byId(id), object) }, object.metadata.name);
const stateOf = (pod) => chip(state(pod).word, state(pod).tone);
const tableOr = (none, names, rows) => (rows.length ? table(names, rows, { label: names[0] }) : element("p", { class: "legend" }, none));

function endpoints(slices) {
  const rows = slices.flatMap(({ endpoints: all, ports }) => (all ?? []).map(({ addresses, conditions, targetRef, nodeName }) => [
    addresses.join(", "), (ports ?? []).map((each) => `${each.port}/${each.protocol}`).join(", "),
    conditions?.ready === false ? chip("not ready", "busy") : chip("ready", "good"), targetRef?.name, nodeName]));
  return tableOr("None: connections to it are refused.", ["Address", "Ports", "", "Pod", "Node"], rows);
}

// Returns each pod's requests and limits. The page's server computes the totals, and receives only the relevant fields.
async function totalsOf(pods, signal) {
  const counted = ["containers", "initContainers", "restartPolicy", "resources", "requests", "limits", "overhead", "cpu", "memory"];
  const body = JSON.stringify(pods.map((pod) => pod.spec), counted);
  const response = await fetch("totals", { method: "POST", body, signal, headers: { "Content-Type": "application/json" } });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

async function podsOfNode(pods, node, signal) {
  const totals = await totalsOf(pods, signal);
  const columns = ["cpu", "memory"].flatMap((name) => ["requests", "limits"].map((side) => [side, name]));
  const shown = (amount, name) => {
    const share = Math.floor((100 * amount) / quantity(node.status?.allocatable?.[name] ?? "0"));
    const text = name === "cpu" ? `${Math.round(amount * 1000)}m` : `${Math.round(amount / 2 ** 20)}Mi`;
    return Number.isFinite(share) ? `${text} (${share} %)` : text;
  };
  const amounts = (some) => columns.map(([side, name]) => shown(some.reduce((sum, total) => sum + (total[side][name] ?? 0), 0), name));
  const rows = pods.map((pod, at) => [linkTo("pods", pod), pod.metadata.namespace, stateOf(pod), ...amounts([totals[at]])]);
  if (rows.length) rows.push([element("strong", {}, "Together"), "", "", ...amounts(totals)]);
  return tableOr("It has no pods.", ["Pod", "Namespace", "State", "CPU requests", "CPU limits", "Memory requests", "Memory limits"], rows);
}

function users(pods, claim) {
  const uses = (pod) => pod.spec.volumes?.some((volume) =>
    (volume.ephemeral ? `${pod.metadata.name}-${volume.name}` : volume.persistentVolumeClaim?.claimName) === claim.metadata.name);
  return tableOr("No pod uses it.", ["Pod", "State"], pods.filter(uses).map((pod) => [linkTo("pods", pod), stateOf(pod)]));
}

const quotas = (all) => tableOr("None.", ["Quota", "Resource", "Used", "Hard"], all.flatMap((quota) =>
  Object.entries(quota.spec?.hard ?? {}).map(([name, hard]) => [linkTo("resourcequotas", quota), name, quota.status?.used?.[name], hard])));

const ranges = (all) => tableOr("None.", ["Range", "Type", "Bounds"], all.flatMap((range) => (range.spec?.limits ?? []).map(({ type, ...bounds }) => [
  linkTo("limitranges", range), type,
  Object.entries(bounds).flatMap(([bound, values]) => Object.entries(values).map(([name, value]) => `${bound} ${name} ${value}`)).join(", ")])));

// For each kind: the title of each section, the list that it watches, and the function that renders it.
const PARTS = {
  services: ({ namespace, name }) =>
    [["Endpoints", listOf("endpointslices.discovery.k8s.io", namespace, { labelSelector: `kubernetes.io/service-name=${name}` }), endpoints]],
  nodes: ({ name }) => [["Pods", listOf("pods", "", { fieldSelector: `spec.nodeName=${name},status.phase!=Succeeded,status.phase!=Failed` }), podsOfNode]],
  persistentvolumeclaims: ({ namespace }) => [["Used by", listOf("pods", namespace), users]],
  namespaces: ({ name }) => [["Quotas", listOf("resourcequotas", name), quotas], ["Limit ranges", listOf("limitranges", name), ranges]],
};

export const related = (kind, object, signal) => (PARTS[kind.id]?.(object.metadata) ?? []).map(([title, path, draw]) => {
  const box = element("div");
  const failed = (error) => box.replaceChildren(error.message);
  let newest;
  let drawing = Promise.resolve();
  // Rendering may have to wait for the server. If several lists arrive in the meantime, only the last is rendered.
  observe(path, signal, (found) => {
    newest = found;
    drawing = drawing.then(async () => {
      if (found === newest) box.replaceChildren(await draw(found, object, signal));
    }).catch(failed);
  }, failed);
  return section(title, box);
});
