// The graph of an object's owners and dependents. Owners come from its ownerReferences; dependents are found by listing all kinds.

import { read } from "../core/api.js";
import { chip, element } from "../core/dom.js";
import { byId, byKind, listed, pathOf } from "../core/kinds.js";
import { toObject } from "../core/route.js";
import { state } from "../core/pods.js";

const METADATA = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json";
const SKIPPED = new Set(["events", "events.events.k8s.io"]);
const DEEPEST = 5;

const controllerOf = (object) => {
  const owners = object.metadata.ownerReferences ?? [];
  return owners.find((owner) => owner.controller) ?? owners[0];
};

// The owners, nearest first: {kind, object}. An owner that cannot be read ends the chain.
export async function ownersOf(object, signal) {
  const found = [];
  let owner = controllerOf(object);
  while (owner && found.length < DEEPEST) {
    const kind = byKind(owner.apiVersion, owner.kind);
    if (!kind) break;
    try {
      const next = await read(pathOf(kind, object.metadata.namespace, owner.name), { signal });
      if (next.metadata.uid !== owner.uid) break;
      found.push({ kind, object: next });
      owner = controllerOf(next);
    } catch {
      break;
    }
  }
  return found;
}

// Returns all objects in the object's namespace (or all cluster-scoped objects), grouped by their owner's uid.
async function children(namespace, signal) {
  const owned = new Map();
  const kinds = listed().filter((kind) => kind.namespaced === Boolean(namespace) && !SKIPPED.has(kind.id));
  await Promise.all(kinds.map(async (kind) => {
    const full = kind.id === "pods";  // their state is shown
    const response = await read(`${pathOf(kind, namespace)}?resourceVersion=0`, { signal, accept: full ? undefined : METADATA }).catch(() => ({}));
    for (const object of response.items ?? []) {
      for (const { uid } of object.metadata.ownerReferences ?? []) owned.set(uid, [...(owned.get(uid) ?? []), { kind, object }]);
    }
  }));
  return owned;
}

function node({ kind, object }, here) {
  const seen = kind.id === "pods" && state(object);
  return element("span", { class: "kin" }, element("small", {}, kind.kind), here ? element("strong", {}, object.metadata.name)
    : element("a", { href: toObject(kind, object) }, object.metadata.name), seen && chip(seen.word, seen.tone));
}

function below(owned, uid, depth = 0) {
  const found = depth < DEEPEST ? owned.get(uid) ?? [] : [];
  return found.length > 0 && element("ul", {}, found.map((each) => element("li", {}, node(each), below(owned, each.object.metadata.uid, depth + 1))));
}

export async function family(box, kind, object, signal) {
  const [owners, owned] = await Promise.all([ownersOf(object, signal), children(object.metadata.namespace, signal)]);
  let tree = element("li", {}, node({ kind, object }, true), below(owned, object.metadata.uid));
  for (const owner of owners) tree = element("li", {}, node(owner), element("ul", {}, tree));
  if (!signal.aborted) box.replaceChildren(element("ul", { class: "tree" }, tree));
}

// Returns the object in which to edit a pod's fields: its topmost owner with a template, or the pod itself.
export function sourceOf(pod, owners) {
  const top = [...owners].reverse().find(({ object }) => object.spec?.template?.spec || object.spec?.jobTemplate);
  if (!top) return { kind: byId("pods"), object: pod, prefix: "spec" };
  return { ...top, prefix: top.object.spec.jobTemplate ? "spec.jobTemplate.spec.template.spec" : "spec.template.spec" };
}
