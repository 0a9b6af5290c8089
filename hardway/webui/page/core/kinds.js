// The kinds that the API serves, from its discovery. A kind's id is its resource with its group, as in kubectl: pods, deployments.apps.

import { read } from "./api.js";

const DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
let known = new Map();

function kindOf(group, version, resource) {
  return {
    id: group ? `${resource.resource}.${group}` : resource.resource,
    group,
    version,
    resource: resource.resource,
    kind: resource.responseKind.kind,
    namespaced: resource.scope === "Namespaced",
    verbs: new Set(resource.verbs),
    parts: new Set((resource.subresources ?? []).map((part) => part.subresource)),
    names: [resource.resource, resource.singularResource, ...(resource.shortNames ?? [])],
  };
}

// A group's preferred version comes first. Other versions are used only for resources that the preferred one lacks.
function ofGroup(group) {
  const found = new Map();
  for (const version of group.versions) {
    for (const resource of version.resources ?? []) {
      const kind = kindOf(group.metadata.name ?? "", version.version, resource);
      if (!found.has(kind.id)) found.set(kind.id, kind);
    }
  }
  return [...found.values()];
}

export async function discover() {
  const documents = await Promise.all(["/api", "/apis"].map((path) => read(path, { accept: DISCOVERY })));
  const kinds = documents.flatMap((document) => document.items ?? []).flatMap(ofGroup);
  known = new Map(kinds.map((kind) => [kind.id, kind]));
}

export const all = () => [...known.values()];
export const listed = () => all().filter((kind) => kind.verbs.has("list"));
export const byId = (id) => known.get(id);
export const groupOf = (apiVersion) => (apiVersion.includes("/") ? apiVersion.split("/")[0] : "");
export const byKind = (apiVersion, kind) => all().find((each) => each.kind === kind && each.group === groupOf(apiVersion));

// Returns the kinds whose name, short name or kind starts with the given text, with exact matches first.
export function matching(text) {
  const wanted = text.trim().toLowerCase();
  const exact = (kind) => kind.names.includes(wanted) || kind.id === wanted;
  return listed()
    .filter((kind) => [...kind.names, kind.id, kind.kind.toLowerCase()].some((name) => name.startsWith(wanted)))
    .sort((one, other) => exact(other) - exact(one));
}

// Returns the API path of a collection, an object, or a subresource (log, scale).
export function pathOf(kind, namespace = "", name = "", part = "") {
  const version = kind.version ?? "";
  const start = kind.group ? `/apis/${kind.group}/${version}` : `/api/${version}`;
  const inside = kind.namespaced && namespace ? `/namespaces/${encodeURIComponent(namespace)}` : "";
  const tail = [name, part].filter(Boolean).map((each) => `/${encodeURIComponent(each)}`).join("");
  return `${start}${inside}/${kind.resource}${tail}`;
}
