// Requests to the API that served the page. The browser or the relay adds the user's credentials.

import { signal } from "@preact/signals";
import { pause } from "shared/time.js";
import { parseJson, toJson } from "./json.js";

// Behind the API server's service proxy, the API's root is the part of the URL before the proxy's path.
const PROXY = /\/api\/v1\/namespaces\/[^/]+\/services\/[^/]+\/proxy\/.*$/;
const ROOT = PROXY.test(location.pathname) ? location.pathname.replace(PROXY, "") : "";
// The API server reaches the add-on's second Service over TLS. What the page asks can contain Secrets.
const SERVER = PROXY.test(location.pathname)
  ? location.pathname.replace(/\/services\/[^/]+\/proxy\/.*$/, "/services/https:webui-tls:https/proxy/") : "";
const REQUEST_TIMEOUT = 65_000;  // a little longer than the API server's own
const HEARTBEAT_INTERVAL = 2000;
const HEARTBEAT_TIMEOUT = 8000;
const LONGEST_MESSAGE = 600;
export const FIELD_MANAGER = "hardway-ui";
const UNAUTHORIZED = 401;
export const [NOT_FOUND, CONFLICT] = [404, 409];

// An error response of the API. `causes` name the invalid fields.
export class ApiError extends Error {
  constructor(code, { message, details } = {}) {
    super(code === UNAUTHORIZED
      ? "The API server does not accept the kubeconfig's credentials (Unauthorized). They may have expired."
      : message || `The API server responded with status ${code}.`);
    this.code = code;
    this.causes = details?.causes ?? [];
  }
}

// Shortens a message by cutting out its middle, because nested errors end with their cause.
export const shorten = (text, length = LONGEST_MESSAGE) =>
  (text.length <= length ? text : `${text.slice(0, length / 2)} … ${text.slice(-length / 2)}`);

async function errorOf(response) {
  const text = await response.text();
  try {
    return new ApiError(response.status, JSON.parse(text));
  } catch {
    return new ApiError(response.status, { message: shorten(text.trim()) });
  }
}

// Adds query parameters to a path. Empty values are left out.
export function withQuery(path, parameters) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return query ? `${path}${path.includes("?") ? "&" : "?"}${query}` : path;
}

async function request(url, { method = "GET", body, type, accept, abort, timeout = REQUEST_TIMEOUT } = {}) {
  const headers = { Accept: accept ?? "application/json", ...(body && { "Content-Type": type ?? "application/json" }) };
  const signals = [AbortSignal.timeout(timeout), abort].filter(Boolean);
  const options = { method, headers, body: body && toJson(body), cache: "no-store", signal: AbortSignal.any(signals) };
  const response = await fetch(url, options).catch((error) => {
    abort?.throwIfAborted();
    throw new Error(error.name === "TimeoutError"
      ? `There was no response within ${timeout / 1000} seconds.`
      : "The page's server cannot be reached. Is `hardway open` or `kubectl proxy` still running?");
  });
  if (!response.ok) throw await errorOf(response);
  return response;
}

export const send = (path, options) => request(ROOT + path, options);
export const jsonOf = async (response) => parseJson(await response.text());
export const read = async (path, options) => jsonOf(await send(path, options));

// Returns undefined if there is no such object.
export const find = (path, options) => read(path, options).catch((error) => {
  if (error.code !== NOT_FOUND) throw error;
});

// Sends a request to the page's own server, which has no credentials.
export const askServer = async (path, options) => jsonOf(await request(SERVER + path, options));

// Writes an object or a patch, rejecting unknown fields as kubectl does. Returns the result and the API's warnings.
export async function write(path, options) {
  const response = await send(withQuery(path, { fieldManager: FIELD_MANAGER, fieldValidation: "Strict" }), options);
  // RFC 9111 defines the header as: 299 - "text"
  const quoted = (response.headers.get("Warning") ?? "").matchAll(/\d{3} \S+ "((?:[^"\\]|\\.)*)"/g);
  return { object: await jsonOf(response), warnings: [...quoted].map(([, text]) => text.replace(/\\(.)/g, "$1")) };
}

export const mergePatch = (path, body) => write(path, { method: "PATCH", body, type: "application/merge-patch+json" });
export const jsonPatch = (path, body) => write(path, { method: "PATCH", body, type: "application/json-patch+json" });

export const socketUrl = (path) => location.origin.replace(/^http/, "ws") + ROOT + path;

// Opens a WebSocket, and passes each message to `receive`. `closed` resolves with whether it had been open.
// Browsers allow only six HTTP requests at a time for all tabs together, but they do not count WebSockets.
export function connect(path, protocols, receive, abort) {
  abort.throwIfAborted();
  const socket = new WebSocket(socketUrl(path), protocols);
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => receive(data);
  const closed = new Promise((resolve, reject) => {
    let wasOpen = false;
    const stop = () => { socket.close(); reject(abort.reason); };
    abort.addEventListener("abort", stop, { once: true });
    socket.addEventListener("open", () => { wasOpen = true; });
    socket.onclose = () => { abort.removeEventListener("abort", stop); resolve(wasOpen); };
  });
  return { socket, closed };
}

// ---- the heartbeat: a watch on an API server that hangs looks like a watch without changes ----

// The error of the last heartbeat, or undefined if the API responds.
export const outage = signal();
let reachable = new AbortController();

// Returns an AbortSignal that also fires, with the heartbeat's error, when the API stops responding.
export const untilOutage = (abort) => AbortSignal.any([abort, reachable.signal]);

export async function keepCheckingApi() {
  for (;; await pause(HEARTBEAT_INTERVAL)) {
    if (document.hidden) continue;
    const error = await send("/version", { timeout: HEARTBEAT_TIMEOUT }).then(() => undefined, (failure) => failure);
    outage.value = error?.code < 500 ? undefined : error;
    if (outage.value) {
      reachable.abort(error);
      reachable = new AbortController();
    }
  }
}
