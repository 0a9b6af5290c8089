// Lists the objects of one kind with the API server's columns. They can be filtered, sorted, and deleted together.

import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Chip, html } from "shared/html.js";
import { Loaded, Notice } from "shared/live.js";
import { Age } from "shared/time.js";
import { DeleteDialog } from "../actions/buttons.js";
import { openDialog } from "../actions/dialog.js";
import { withQuery } from "../core/api.js";
import { count } from "../core/facts.js";
import { matchesWords, parseFilter } from "../core/filter.js";
import { pathOf } from "../core/kinds.js";
import { sum } from "../core/quantity.js";
import { link, namespace, remember, route } from "../core/route.js";
import { keyOf, useTable } from "../core/watch.js";
import { ObjectLink, useTitle } from "../parts/basics.js";
import { firstSeen, lastSeen } from "../parts/events.js";

const ROWS_AT_ONCE = 300;
const TYPING_PAUSE = 200;
const BAD_REQUEST = 400;
const GOOD = /^(Running|Completed|Succeeded|Bound|Ready|Active|Complete|Available|Healthy)$/;
const BAD = /Err|BackOff|Failed|Evicted|OOMKilled|NotReady|Lost|Unknown|Invalid|Unhealthy/;
const collator = new Intl.Collator(undefined, { numeric: true });
const DURATIONS = ["Duration", "Last Schedule"];  // the API declares these columns as strings
const SECONDS = { y: 365 * 86400, d: 86400, h: 3600, m: 60, s: 1 };
const isEvent = (kind) => kind.kind === "Event" && kind.resource === "events";

// Returns the function that gives a column's timestamp, if the page knows it. Such a column advances by itself.
function timestampOf(kind, { name, description = "" }) {
  if (isEvent(kind)) return { "Last Seen": lastSeen, "First Seen": firstSeen }[name];
  const isAge = /^CreationTimestamp |: \.metadata\.creationTimestamp$/.test(description);
  return isAge && ((object) => object.metadata.creationTimestamp);
}

// Converts a cell such as "3d4h". One without a time comes last.
function secondsOf(cell) {
  const parts = [...String(cell).matchAll(/(\d+)([ydhms])/g)];
  return parts.length ? sum(parts.map(([, number, unit]) => number * SECONDS[unit])) : Infinity;
}

// Returns the columns to show. Each has a function for its sort value, and one that renders its cell.
function columnsOf(kind, definitions, isWide) {
  const shown = definitions.map((column, index) => ({ ...column, index }))
    .filter((column) => isWide || !column.priority);
  const linked = shown.find((column) => column.name === (isEvent(kind) ? "Reason" : "Name")) ?? shown[0];
  const columns = shown.map(({ name, description, type, index }) => {
    const timeOf = timestampOf(kind, { name, description });
    const convert = type === "date" || (DURATIONS.includes(name) && type === "string") ? secondsOf : (cell) => cell;
    function render({ cells, object }) {
      const text = String(cells[index] ?? "");
      if (index === linked.index) {
        return html`<${ObjectLink} kind=${kind} object=${object}>${text || object.metadata.name}<//>`;
      }
      if (timeOf) return html`<${Age} since=${timeOf(object)} />`;
      if (!text || !["Status", "Phase"].includes(name)) return text;
      return html`<${Chip} tone=${BAD.test(text) ? "bad" : GOOD.test(text) ? "good" : "busy"}>${text}<//>`;
    }
    const value = (row) => (timeOf ? -Date.parse(timeOf(row.object)) : convert(row.cells[index]));
    return { name, description, render, value };
  });
  const namespaceOf = (row) => row.object.metadata.namespace;
  return kind.namespaced && !namespace.value
    ? [{ name: "Namespace", render: namespaceOf, value: namespaceOf }, ...columns]
    : columns;
}

function sorted(rows, column, isDescending) {
  const isNumber = (value) => ["number", "bigint"].includes(typeof value);
  const compare = (one, other) =>
    (isNumber(one) && isNumber(other) ? (one > other) - (one < other) : collator.compare(one ?? "", other ?? ""));
  const keyed = rows.map((row) => ({ row, value: column?.value(row), key: keyOf(row.object) }));
  keyed.sort((one, other) => compare(one.value, other.value) || (one.key < other.key ? -1 : 1));
  return (isDescending ? keyed.reverse() : keyed).map(({ row }) => row);
}

function moveWithArrows(event) {
  const row = event.target.closest("tr");
  const next = { ArrowDown: row.nextElementSibling, ArrowUp: row.previousElementSibling }[event.key];
  if (!next) return;
  event.preventDefault();
  next.querySelector(event.target.localName).focus();
}

function Head({ columns, order, isSelectable }) {
  const cell = ({ name, description }) => html`
    <th scope="col" title=${description}
      aria-sort=${order.by !== name ? "none" : order.isDescending ? "descending" : "ascending"}>
      <button type="button"
        onClick=${() => remember({ sort: name, reverse: order.by === name && !order.isDescending })}>
        ${name}
      </button>
    </th>`;
  return html`
    <thead><tr>${isSelectable && html`<th><span class="unseen">Select</span></th>`}${columns.map(cell)}</tr></thead>`;
}

function Rows({ kind, table, words, selection }) {
  const { sort = isEvent(kind) ? "Last Seen" : "", reverse, rows, wide } = route.value.query;
  const [order, limit] = [{ by: sort, isDescending: Boolean(reverse) }, Number(rows) || ROWS_AT_ONCE];
  const columns = columnsOf(kind, table.columns, wide);
  const all = useMemo(
    () => sorted(table.rows, columns.find(({ name }) => name === sort), reverse), [table, sort, reverse, wide]);
  const found = all.filter((row) => matchesWords(row, words));
  const isSelectable = kind.verbs.has("delete");
  const box = ({ metadata: { name, uid } }) => html`
    <td>
      <input type="checkbox" aria-label="Select ${name}"
        checked=${selection.has(uid)} onChange=${() => selection.toggle(uid)} />
    </td>`;
  const line = (row) => html`
    <tr key=${keyOf(row.object)}>
      ${isSelectable && box(row.object)}
      ${columns.map((column) => html`<td>${column.render(row)}</td>`)}
    </tr>`;
  return html`
    <p id="count" class="legend" aria-live="polite">
      ${words.length ? `${found.length.toLocaleString("en")} of ` : ""}${count(all.length, "object")}.
      ${found.length > limit && html` The first ${limit} are shown.${" "}
        <button type="button" class="link"
          onClick=${() => remember({ rows: limit + ROWS_AT_ONCE })}>Show more</button>`}
    </p>
    <div class="scroll tall" tabindex="0" role="region" aria-label=${kind.kind}>
      <table>
        <${Head} columns=${columns} order=${order} isSelectable=${isSelectable} />
        <tbody onKeyDown=${moveWithArrows}>${found.slice(0, limit).map(line)}</tbody>
      </table>
    </div>`;
}

// The box takes its text from the URL only when the user navigates, because the URL lags behind the typing.
function Filter() {
  const [input, timer] = [useRef(), useRef()];
  useLayoutEffect(() => {
    function show() {
      clearTimeout(timer.current);
      input.current.value = route.peek().query.q ?? "";
    }
    show();
    addEventListener("hashchange", show);
    return () => { removeEventListener("hashchange", show); clearTimeout(timer.current); };
  }, []);
  function applySoon() {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => remember({ q: input.current.value }), TYPING_PAUSE);
  }
  return html`
    <input id="filter" ref=${input} type="search" placeholder="words, app=web, -Completed" aria-label="Filter (key /)"
      autocapitalize="off" spellcheck=${false} onInput=${applySoon}
      onKeyDown=${(event) => event.key === "ArrowDown" && document.querySelector("tbody a")?.focus()} />`;
}

// The selection consists of UIDs, so a new object with the name of a selected one is not selected.
function useSelection(rows) {
  const [uids, setUids] = useState([]);
  const has = (uid) => uids.includes(uid);
  const toggle = (uid) => setUids(has(uid) ? uids.filter((each) => each !== uid) : [...uids, uid]);
  return { has, toggle, objects: rows.map((row) => row.object).filter(({ metadata }) => has(metadata.uid)) };
}

export function List({ kind }) {
  useTitle(kind.kind);
  const { q = "", wide } = route.value.query;
  const { selector, words } = parseFilter(q);
  const query = { labelSelector: selector, includeObject: isEvent(kind) && "Object" };
  const live = useTable(kind, withQuery(pathOf(kind, namespace.value), query));
  const selection = useSelection(live.value?.rows ?? []);
  const place = kind.namespaced && namespace.value ? ` in the namespace ${namespace.value}` : "";
  const show = (table) => (table.rows.length
    ? html`<${Rows} kind=${kind} table=${table} words=${words} selection=${selection} />`
    : html`<p class="notice empty">
      There are no ${kind.resource}${place}${selector && ` with the labels ${selector}`}.
    </p>`);
  return html`
    <div class="bar">
      <h2>${kind.kind} <small>${kind.id}</small></h2>
      <${Filter} />
      <label class="switch">
        <input type="checkbox" checked=${Boolean(wide)}
          onChange=${() => remember({ wide: wide ? "" : "1" })} /> All columns
      </label>
      ${selection.objects.length > 0 && html`
        <button type="button" class="danger"
          onClick=${() => openDialog(DeleteDialog, { kind, objects: selection.objects })}>
          Delete ${selection.objects.length}
        </button>`}
      ${kind.verbs.has("create") && html`
        <a class="button" href=${link("new", [], { kind: kind.id })}>New ${kind.kind}</a>`}
    </div>
    ${selector && live.error?.code === BAD_REQUEST
      ? html`<${Notice} state="failed" title="The label selector is not valid." error=${live.error} />`
      : html`<${Loaded} live=${live} what="the ${kind.resource}${place}">${show}<//>`}`;
}
