// Requests to the API that served the page. The browser or the relay adds the user's credentials.

import { pause } from "./dom.js";

// Behind the API server's service proxy, the API root is the part of the URL before the proxy path. On the relay, it is the origin.
const PROXY = /\/api\/v1\/namespaces\/[^/]+\/services\/[^/]+\/proxy\/.*$/;
const ROOT = PROXY.test(location.pathname) ? location.pathname.replace(PROXY, "") : "";
const SOCKETS = location.origin.replace(/^http/, "ws") + ROOT;
const RETRY = 2000;

// An API error, with the server's message. `causes` name the invalid fields.
export class Refused extends Error {
  constructor(status, code) {
    super(status.message ?? `the API responded with ${code}`);
    this.code = code;
    this.reason = status.reason;
    this.causes = status.details?.causes ?? [];
  }
}

async function refusal(response) {
  const text = await response.text();
  try {
    return new Refused(JSON.parse(text), response.status);
  } catch {
    return new Refused({ message: text.trim().slice(0, 500) || undefined }, response.status);
  }
}

export async function send(path, { method = "GET", body, type = "application/json", accept = "application/json", signal } = {}) {
  const headers = body === undefined ? { Accept: accept } : { Accept: accept, "Content-Type": type };
  const response = await fetch(ROOT + path, { method, body, signal, headers });
  if (!response.ok) throw await refusal(response);
  return response;
}

export const read = async (path, options) => (await send(path, options)).json();
export const merge = async (path, change) =>
  (await send(path, { method: "PATCH", body: JSON.stringify(change), type: "application/merge-patch+json" })).json();

// Returns the messages in a response's Warning headers (RFC 9111: 299 - "text").
export const warnings = (response) => [...(response.headers.get("Warning") ?? "").matchAll(/\d{3} \S+ "((?:[^"\\]|\\.)*)"/g)]
  .map((found) => found[1].replace(/\\(.)/g, "$1"));

// Opens a WebSocket that closes when the signal aborts. Browsers limit concurrent requests to six, but not WebSockets.
export function socket(path, protocols, signal) {
  const made = new WebSocket(SOCKETS + path, protocols);
  signal.addEventListener("abort", () => made.close(), { once: true });
  return made;
}

const withQuery = (path, query) => `${path}${path.includes("?") ? "&" : "?"}${query}`;

// Calls `show` with all objects of a list, and again after each change, until the signal aborts. After a failure, it calls `failed`
// with the error, and reads the list again.
export async function observe(path, signal, show, failed = () => {}) {
  while (!signal.aborted) {
    try {
      const list = await read(path, { signal });
      const objects = new Map((list.items ?? []).map((object) => [object.metadata.uid, object]));
      show([...objects.values()]);
      await changes(withQuery(path, `watch=1&resourceVersion=${list.metadata.resourceVersion}`), signal, (event) => {
        if (event.type === "DELETED") objects.delete(event.object.metadata.uid);
        else objects.set(event.object.metadata.uid, event.object);
        show([...objects.values()]);
      });
    } catch (error) {
      if (signal.aborted) return;
      failed(error);
    }
    await pause(RETRY, signal);
  }
}

// Handles the events of one watch. Events that arrive together cause a single render.
function changes(path, signal, apply) {
  return new Promise((resolve) => {
    const open = socket(path, [], signal);
    open.onmessage = (message) => {
      const event = JSON.parse(message.data);
      if (event.type === "ERROR") open.close();
      else if (!signal.aborted) apply(event);
    };
    open.onclose = resolve;
  });
}
