// Lists all objects of one kind with the API server's columns, and supports filtering, sorting and deleting several objects.

import { age, button, chip, element, say } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";
import { link, remember, toObject } from "../core/route.js";
import { redraw } from "../core/rows.js";
import { observeTable } from "../core/tables.js";
import { removeAll } from "../parts/actions.js";

const MOST = 300;  // the maximum number of rows to show; use the filter to find the others
const GOOD = /^(Running|Completed|Succeeded|Bound|Ready|Active|Complete|Available)$/;
const BAD = /Err|BackOff|Failed|Evicted|OOMKilled|NotReady|Lost|Unknown|Invalid/;

// Every word must match. "app=web" matches a label, "-Completed" excludes, anything else is looked for in all columns.
export function filterOf(text) {
  const words = text.trim().split(/\s+/).filter(Boolean).map((word) => {
    const not = word.length > 1 && /^[-!]/.test(word);
    const bare = not ? word.slice(1) : word;
    const [label, value] = bare.split("=");
    const seen = value === undefined
      ? (row) => row.text.includes(bare.toLowerCase())
      : (row) => row.labels[label] !== undefined && (value === "" || row.labels[label] === value);
    return (row) => seen(row) !== not;
  });
  return (row) => words.every((word) => word(row));
}

const prepared = ({ cells, object }) => ({
  cells,
  object,
  labels: object.metadata.labels ?? {},
  text: [object.metadata.namespace, ...cells].join(" ").toLowerCase(),
});

function compared(column) {
  return (one, other) => {
    const [left, right] = [one, other].map((row) => (column.name === "Age" ? -Date.parse(row.object.metadata.creationTimestamp) : row.cells[column.index]));
    if (typeof left === "number" && typeof right === "number") return left - right;
    return String(left ?? "").localeCompare(String(right ?? ""), undefined, { numeric: true });
  };
}

function cell(column, row) {
  const value = column.name === "Age" ? age(row.object.metadata.creationTimestamp) : String(row.cells[column.index] ?? "");
  if (!["Status", "Phase"].includes(column.name)) return value;
  return chip(value, BAD.test(value) ? "bad" : GOOD.test(value) ? "good" : "busy");
}

// The arrow keys move between rows.
function step(event) {
  const next = event.target.closest("tr")[{ ArrowDown: "nextElementSibling", ArrowUp: "previousElementSibling" }[event.key]];
  if (!next) return;
  event.preventDefault();
  next.querySelector(event.target.localName).focus();
}

class Listing {
  constructor(kind, namespace, filter, wide) {
    Object.assign(this, { kind, namespace, rows: new Map(), columns: [], order: undefined, down: false, chosen: new Set() });
    this.filter = element("input", { id: "filter", type: "search", value: filter, placeholder: "words, app=web, -Completed",
      "aria-label": "Filter (key /)", oninput: () => { remember("q", this.filter.value); this.draw(); },
      onkeydown: (event) => event.key === "ArrowDown" && this.body.querySelector("a")?.focus() });
    this.wide = element("input", { type: "checkbox", checked: wide,
      onchange: () => { remember("wide", this.wide.checked ? "1" : ""); this.drawHead(); this.draw(); } });
    this.count = element("p", { class: "legend", "aria-live": "polite" });
    this.problem = element("p", { class: "problem", role: "alert" });
    this.remove = button("Delete", () => this.removeChosen(), { class: "danger", hidden: true });
    this.head = element("tr");
    this.body = element("tbody", { onkeydown: step });
  }

  update(columns, rows) {
    this.rows = rows;
    this.problem.textContent = "";
    if (this.columns.length !== columns.length) {
      this.columns = columns.map((column, index) => ({ ...column, index }));
      this.drawHead();
    }
    this.wanted ??= requestAnimationFrame(() => { this.wanted = undefined; this.draw(); });
  }

  shown() {
    return this.columns.filter((column) => !column.priority || this.wide.checked);
  }

  drawHead() {
    const sorted = (column) => (this.order === column ? (this.down ? "descending" : "ascending") : "none");
    const names = this.shown().map((column) => element("th", { scope: "col", "aria-sort": sorted(column), title: column.description },
      button(column.name, () => this.sort(column))));
    const place = this.manyNamespaces() ? [element("th", { scope: "col" }, "Namespace")] : [];
    this.head.replaceChildren(element("th", {}, element("span", { class: "unseen" }, "Choose")), ...place, ...names);
  }

  manyNamespaces() {
    return this.kind.namespaced && !this.namespace;
  }

  sort(column) {
    this.down = this.order === column && !this.down;
    this.order = column;
    this.drawHead();
    this.draw();
  }

  draw() {
    const found = [...this.rows.values()].map(prepared).filter(filterOf(this.filter.value));
    if (this.order) found.sort(compared(this.order));
    if (this.down) found.reverse();
    redraw(this.body, found.slice(0, MOST), (row) => row.object.metadata.uid, (row) => this.drawRow(row), (row) => this.content(row));
    const hidden = found.length > MOST ? `; the first ${MOST} are shown` : "";
    this.count.textContent = `${found.length} of ${this.rows.size}${hidden}`;
    for (const uid of this.chosen) if (!this.rows.has(uid)) this.chosen.delete(uid);
    this.drawChosen();
  }

  content(row) {
    return JSON.stringify([this.shown().map((column) => (column.name === "Age" ? age(row.object.metadata.creationTimestamp) : row.cells[column.index]))]);
  }

  drawRow(row) {
    const { name, namespace, uid } = row.object.metadata;
    const choose = element("input", { type: "checkbox", "aria-label": `Choose ${name}`, checked: this.chosen.has(uid),
      onchange: (event) => { if (event.target.checked) this.chosen.add(uid); else this.chosen.delete(uid); this.drawChosen(); } });
    const [first, ...others] = this.shown();
    return element("tr", {}, element("td", {}, choose), this.manyNamespaces() && element("td", {}, namespace),
      element("td", {}, element("a", { href: toObject(this.kind, row.object) }, first?.name === "Name" ? name : `${name} ${row.cells[first?.index ?? 0]}`)),
      others.map((column) => element("td", {}, cell(column, row))));
  }

  drawChosen() {
    this.remove.hidden = !this.chosen.size;
    this.remove.textContent = `Delete ${this.chosen.size}`;
  }

  async removeChosen() {
    const objects = [...this.chosen].map((uid) => this.rows.get(uid)?.object).filter(Boolean);
    if (await removeAll(this.kind, objects)) {
      this.chosen.clear();
      this.draw();
    }
  }
}

export async function list(box, route, signal) {
  const kind = byId(route.parts[0]);
  if (!kind) throw new Error(`The API has no kind ${route.parts[0]}.`);
  const namespace = route.query.get("ns") ?? "";
  document.title = `${kind.kind} · Hardway`;
  const listing = new Listing(kind, namespace, route.query.get("q") ?? "", route.query.has("wide"));
  const create = kind.verbs.has("create") && element("a", { class: "button", href: link("new", [], { kind: kind.id, ns: namespace }) }, `New ${kind.kind}`);
  box.append(element("div", { class: "bar" }, element("h2", {}, kind.kind, " ", element("small", {}, kind.id)), listing.filter,
    element("label", { class: "switch" }, listing.wide, "all columns"), listing.remove, create),
    listing.problem, listing.count,
    element("div", { class: "scroll tall", tabindex: 0, role: "region", "aria-label": kind.kind },
      element("table", {}, element("thead", {}, listing.head), listing.body)));
  const clock = setInterval(() => listing.draw(), 10_000);
  signal.addEventListener("abort", () => clearInterval(clock), { once: true });
  observeTable(pathOf(kind, namespace), signal, (columns, rows) => listing.update(columns, rows), (error) => {
    listing.problem.textContent = error.message;
    say(error.message, "unseen");
  });
}
