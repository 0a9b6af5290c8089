// The URL fragment selects what the page shows, so that every view has its own link: #/view/part/part?name=value.

import { computed, signal } from "@preact/signals";

function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;  // somebody has typed a percent sign
  }
}

function parse(hash) {
  const [path, ...query] = hash.replace(/^#\/?/, "").split("?");
  const [view, ...parts] = path.split("/").map(decode);
  return { view, parts, query: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

export const route = signal(parse(location.hash));
addEventListener("hashchange", () => { route.value = parse(location.hash); });

// What the page's server knows: the kubeconfig's namespace, whether there is a link to the console, and how commands
// for this cluster begin.
export const settings = signal({});

// Returns a command line that selects this cluster. `program` is "hardway" or "kubectl".
export const commandLine = (program, words) => `${settings.value[program] ?? program} ${words}`;

// The selected namespace, or "" for all. The namespace box and all requests use this one value.
export const namespace = computed(() => route.value.query.ns ?? settings.value.namespace ?? "");
const chosenNamespace = computed(() => route.value.query.ns);

// Returns the address of a view. It keeps the selected namespace, unless `query` has another one.
export function link(view, parts = [], query = {}) {
  const isNeeded = ([name, value]) => (name === "ns" ? value !== undefined : value);
  const parameters = new URLSearchParams(Object.entries({ ns: chosenNamespace.value, ...query }).filter(isNeeded));
  return `#/${[view, ...parts].map(encodeURIComponent).join("/")}${parameters.size ? `?${parameters}` : ""}`;
}

// Changes query parameters without adding an entry to the browser's history.
export function remember(changes) {
  const { view, parts, query } = route.value;
  history.replaceState(null, "", link(view, parts, { ...query, ...changes }));
  route.value = parse(location.hash);
}

export const toList = (kind, ns, q) => link("list", [kind.id], ns ? { ns, q } : { q });

export const toObject = (kind, { metadata }, query) =>
  link("object", [kind.id, (kind.namespaced && metadata.namespace) || "", metadata.name], query);
