// Elements of the page. Texts become text nodes, never markup, so an object's content cannot act as a part of the page.

const SVG = "http://www.w3.org/2000/svg";

function filled(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (value !== undefined && value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  made.append(...children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false));
  return made;
}

// element("button", {onclick: act}, "text", child): an attribute that is undefined or false is left out.
export const element = (tag, attributes = {}, ...children) => filled(document.createElement(tag), attributes, children);
export const drawing = (tag, attributes = {}, ...children) => filled(document.createElementNS(SVG, tag), attributes, children);

export const at = (id) => document.getElementById(id);
export const button = (text, act, attributes = {}) => element("button", { type: "button", onclick: act, ...attributes }, text);
export const chip = (text, tone = "") => element("span", { class: `chip ${tone}` }, text);

export function section(title, ...children) {
  return element("section", {}, element("h2", {}, title), ...children);
}

// A table that scrolls alone when the page is narrow. `rows` are lists of texts or elements.
export function table(names, rows, attributes = {}) {
  const head = element("tr", {}, names.map((name) => element("th", { scope: "col" }, name)));
  const cells = (row) => element("tr", {}, row.map((cell) => element("td", {}, cell ?? "")));
  return element("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": attributes.label ?? "table" },
    element("table", {}, element("thead", {}, head), element("tbody", {}, rows.map(cells))));
}

// Shows the children in a box. If they look as before, the old ones stay, and with them the focus and the selection.
export function refill(box, ...children) {
  const made = element("div", {}, children);
  if (!made.isEqualNode(box.firstChild)) box.replaceChildren(made);
}

// Says something to screen readers and shows it for a while.
export function say(text, tone = "") {
  at("said").replaceChildren(element("p", { class: tone }, text));
}

const UNITS = [["d", 86400], ["h", 3600], ["m", 60], ["s", 1]];

// The time since an RFC 3339 timestamp, in the form of kubectl.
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
