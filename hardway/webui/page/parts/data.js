// Shows the content of ConfigMaps and Secrets. Secrets are decoded, but hidden until the user reveals them.

import { button, element, section } from "../core/dom.js";

function decoded(text) {
  const bytes = Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return `${bytes.length} bytes that are no text`;
  }
}

function entry([key, value], secret) {
  const text = element("pre", { class: "log short", hidden: secret }, secret ? "" : value);
  const show = (event) => {
    text.textContent = text.hidden ? decoded(value) : "";
    text.hidden = !text.hidden;
    event.target.setAttribute("aria-expanded", String(!text.hidden));
  };
  return element("div", {}, element("h3", {}, key, " ", secret && button("Show", show, { "aria-expanded": "false", "aria-label": `Show ${key}` })), text);
}

export function data(kind, object) {
  const secret = kind.id === "secrets";
  if (!secret && kind.id !== "configmaps") return undefined;
  const entries = Object.entries(object.data ?? {});
  return section("Data", entries.length ? entries.map((each) => entry(each, secret)) : element("p", { class: "legend" }, "It is empty."));
}
