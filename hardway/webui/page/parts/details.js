// Shows all fields of any object, like `kubectl describe`.

import { element } from "../core/dom.js";
import { factsOf, fieldsOf } from "../core/facts.js";

const LARGE = 6000;  // a field with more characters of JSON than this is rendered only when it is expanded

const definitions = (rows, attributes) => element("dl", attributes, rows.map(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]));
const isPlain = (value) => value === null || typeof value !== "object";

// `opened` are the paths of the large fields that the user has opened. They stay open when the object changes.
function draw(value, path, opened) {
  if (isPlain(value)) return String(value);
  if (!Object.keys(value).length) return element("small", {}, "none");
  if (!Array.isArray(value)) return definitions(Object.entries(value).map(([name, inner]) => [name, field(inner, `${path}.${name}`, opened)]), { class: "fields" });
  return element("ul", { class: value.every(isPlain) ? "plain" : "items" }, value.map((inner, at) => element("li", {}, field(inner, `${path}[${at}]`, opened))));
}

function field(value, path, opened) {
  if (path.split(".").length <= 2 || JSON.stringify(value).length < LARGE) return draw(value, path, opened);
  const box = element("details", { open: opened.has(path) }, element("summary", {}, "show"));
  const fill = () => box.childElementCount === 1 && box.append(element("div", {}, draw(value, path, opened)));
  box.addEventListener("toggle", () => (box.open ? opened.add(path) && fill() : opened.delete(path)));
  if (box.open) fill();
  return box;
}

// Creates an element that is rendered again only if its content has changed, so that a text selection is preserved.
function following(contentOf, drawn) {
  const box = element("div");
  let shown = "";
  const update = (object) => {
    const content = contentOf(object);
    if (shown !== JSON.stringify(content)) box.replaceChildren(drawn(content));
    shown = JSON.stringify(content);
  };
  return { element: box, update };
}

export const summary = (kind) => following((object) => factsOf(kind.id, object), (rows) => definitions(rows, { class: "facts" }));

export function details(kind) {
  const opened = new Set();
  return following((object) => fieldsOf(kind.id, object), (fields) => draw(fields, "", opened));
}
