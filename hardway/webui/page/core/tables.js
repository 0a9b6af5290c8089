// Lists as the API's own tables (the columns of `kubectl get`), kept up to date by a watch.

import { read, send } from "./api.js";
import { pause } from "./dom.js";

const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
const PART = 500;  // rows per request
const RETRY = 2000;

async function listed(path, signal, shown) {
  const rows = new Map();
  let [columns, version, next] = [[], "", ""];
  do {
    const query = new URLSearchParams({ limit: PART, ...(next && { continue: next }) });
    const page = await read(`${path}?${query}`, { accept: TABLE, signal });
    columns = page.columnDefinitions ?? columns;
    version = page.metadata.resourceVersion;
    next = page.metadata.continue ?? "";
    for (const row of page.rows ?? []) rows.set(row.object.metadata.uid, row);
    shown(columns, rows);
  } while (next);
  return { columns, rows, version };
}

// Yields the lines of a streaming response.
async function* lines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    yield* parts.filter(Boolean);
  }
}

async function follow(path, { columns, rows, version }, signal, shown) {
  const response = await send(`${path}?watch=1&resourceVersion=${version}`, { accept: TABLE, signal });
  for await (const line of lines(response)) {
    const { type, object } = JSON.parse(line);
    if (type === "ERROR") return;
    for (const row of object.rows ?? []) {
      if (type === "DELETED") rows.delete(row.object.metadata.uid);
      else rows.set(row.object.metadata.uid, row);
    }
    shown(columns, rows);
  }
}

// Returns a signal that also aborts when the page is hidden, because browsers allow only six open requests across all tabs.
function whileSeen(signal) {
  const seen = new AbortController();
  const hide = () => document.hidden && seen.abort();
  document.addEventListener("visibilitychange", hide, { signal: AbortSignal.any([signal, seen.signal]) });
  return AbortSignal.any([signal, seen.signal]);
}

const visible = (signal) => new Promise((resolve) => {
  if (!document.hidden) resolve();
  const once = { signal, once: true };
  document.addEventListener("visibilitychange", resolve, once);
  signal.addEventListener("abort", resolve, { once: true });
});

// Calls `shown` with the columns and the rows by uid, initially and after every change, until the signal aborts.
export async function observeTable(path, signal, shown, failed) {
  while (!signal.aborted) {
    await visible(signal);
    const now = whileSeen(signal);
    try {
      await follow(path, await listed(path, now, shown), now, shown);
    } catch (error) {
      if (signal.aborted) return;
      if (!now.aborted) failed(error);
    }
    await pause(RETRY, signal);
  }
}
