// The URL fragment selects what the page shows, so that every view has its own link: #/view/part/part?name=value.

export function current(hash = location.hash) {
  const [path, query = ""] = hash.replace(/^#\/?/, "").split("?");
  const [view = "", ...parts] = path.split("/").map(decodeURIComponent);
  return { view, parts, query: new URLSearchParams(query) };
}

export function link(view, parts = [], query = {}) {
  const chosen = Object.entries(query).filter(([, value]) => value);
  const path = [view, ...parts].map(encodeURIComponent).join("/");
  return `#/${path}${chosen.length ? `?${new URLSearchParams(chosen)}` : ""}`;
}

// Changes one query parameter, without adding a browser history entry or rendering the view again.
export function remember(name, value) {
  const { view, parts, query } = current();
  if (value) query.set(name, value);
  else query.delete(name);
  history.replaceState(null, "", link(view, parts, Object.fromEntries(query)));
}

export const toObject = (kind, object, query) =>
  link("object", [kind.id, object.metadata.namespace ?? "", object.metadata.name], query);
export const toList = (kind, namespace, q) => link("list", [kind.id], { ns: kind.namespaced ? namespace : "", q });
