// Helpers that create DOM elements. Strings become text nodes, never markup, so an object's content cannot inject anything into the page.

const SVG = "http://www.w3.org/2000/svg";

function filled(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (value !== undefined && value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  made.append(...children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false));
  return made;
}

// element("button", {onclick: act}, "text", child): attributes that are undefined or false are omitted.
export const element = (tag, attributes = {}, ...children) => filled(document.createElement(tag), attributes, children);
export const drawing = (tag, attributes = {}, ...children) => filled(document.createElementNS(SVG, tag), attributes, children);

export const at = (id) => document.getElementById(id);
export const button = (text, act, attributes = {}) => element("button", { type: "button", onclick: act, ...attributes }, text);
export const chip = (text, tone = "") => element("span", { class: `chip ${tone}` }, text);

export function section(title, ...children) {
  return element("section", {}, element("h2", {}, title), ...children);
}

// Creates a table that scrolls by itself when the page is narrow. `rows` are lists of strings or elements.
export function table(names, rows, attributes = {}) {
  const head = element("tr", {}, names.map((name) => element("th", { scope: "col" }, name)));
  const cells = (row) => element("tr", {}, row.map((cell) => element("td", {}, cell ?? "")));
  return element("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": attributes.label ?? "table" },
    element("table", {}, element("thead", {}, head), element("tbody", {}, rows.map(cells))));
}

// Replaces a box's children, unless the new ones look the same. Keeping the old ones preserves the focus and the selection.
export function refill(box, ...children) {
  const made = element("div", {}, children);
  if (!made.isEqualNode(box.firstChild)) box.replaceChildren(made);
}

// Announces a message to screen readers, and displays it briefly.
export function say(text, tone = "") {
  at("said").replaceChildren(element("p", { class: tone }, text));
}

const UNITS = [["d", 86400], ["h", 3600], ["m", 60], ["s", 1]];

// Formats the time since an RFC 3339 timestamp, as kubectl does.
export function age(time, now = Date.now()) {
  const seconds = Math.max(0, Math.floor((now - Date.parse(time)) / 1000));
  if (Number.isNaN(seconds)) return "";
  const [unit, size] = UNITS.find(([, least]) => seconds >= 2 * least) ?? UNITS.at(-1);
  return `${Math.floor(seconds / size)}${unit}`;
}

export const pause = (milliseconds, signal) => new Promise((resolve) => {
  const timer = setTimeout(resolve, milliseconds);
  signal?.addEventListener("abort", () => { clearTimeout(timer); resolve(); }, { once: true });
});
