// Diagnoses objects with the rules of `hardway why` (hardway/why), which run on the page's server.
// That server has no credentials, so the page fetches the API paths that the server asks for, and sends it the responses.

import { Refused, send } from "./api.js";
import { pause } from "./dom.js";

const MOST_ROUNDS = 100;
const AFTER_CHANGE = 500;
const AGAIN = 5000;
const APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

// The rules need neither the content of Secrets and ConfigMaps nor the lists of fields, so these stay in the browser.
function lean(key, value) {
  const isContent = ["data", "binaryData"].includes(key) && this.metadata?.uid;  // a label may have the same name
  return isContent || key === "fieldsV1" || key === APPLIED ? undefined : value;
}

async function reply(path, signal, clock) {
  try {
    const response = await send(path, { signal });
    clock.now = Date.parse(response.headers.get("Date")) || clock.now;
    return [200, await response.json()];
  } catch (error) {
    if (error instanceof Refused) return [error.code, error.message];
    throw error;
  }
}

// One explanation for each object: {state, cause, chain, notes}.
export async function explain(objects, signal) {
  if (!objects.length) return [];
  const [replies, clock] = [{}, { now: Date.now() }];
  for (let round = 0; round < MOST_ROUNDS; round++) {
    const body = JSON.stringify({ objects, replies, now: clock.now / 1000 }, lean);
    const response = await fetch("why", { method: "POST", body, signal, headers: { "Content-Type": "application/json" } });
    if (!response.ok) throw new Error(await response.text());
    const { needs, explanations } = await response.json();
    if (explanations) return explanations;
    await Promise.all(needs.map(async (path) => { replies[path] = await reply(path, signal, clock); }));
  }
  throw new Error(`no response after ${MOST_ROUNDS} rounds of requests`);
}

// The items in a list response do not include their kind.
export const typed = (kind, object) => ({ ...object, kind: kind.kind, apiVersion: kind.group ? `${kind.group}/${kind.version}` : kind.version });

// Keeps the explanations of a set of objects up to date until the signal aborts. Returns a function that sets the objects.
// The cause may lie in any other object, so the diagnosis is also repeated periodically while the page is visible.
export function inquire(signal, show, failed) {
  let [objects, asked] = [undefined, 0];
  (async () => {
    for (let known; !signal.aborted; await pause(AFTER_CHANGE, signal)) {
      if (objects === known && (!objects || document.hidden || Date.now() - asked < AGAIN)) continue;
      known = objects;
      await explain(known, signal).then((explanations) => show(explanations, known)).catch((error) => signal.aborted || failed(error));
      asked = Date.now();
    }
  })();
  return (latest) => { objects = latest; };
}
