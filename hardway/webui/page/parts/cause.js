// Renders an explanation as `hardway why` prints it: the root cause, and then the chain that leads to it.

import { read } from "../core/api.js";
import { element, refill } from "../core/dom.js";
import { byId, byKind, pathOf } from "../core/kinds.js";
import { toObject } from "../core/route.js";
import { inquire, typed } from "../core/why.js";
import { ownersOf, sourceOf } from "./family.js";
import { lastLines } from "./logs.js";

const HAS_LIVE_CHECKS = new Set(["Pod", "Service", "Ingress", "HTTPRoute", "GRPCRoute", "NetworkPolicy", "Node",
  "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "ReplicationController", "Job"]);

const same = (one, other) => one.kind === other.kind && one.name === other.name;

function linkTo({ apiVersion, kind, namespace, name }) {
  const known = byKind(apiVersion, kind);
  return known ? element("a", { href: toObject(known, { metadata: { namespace, name } }) }, `${kind} ${name}`) : `${kind} ${name}`;
}

const decider = ({ daemon, source }) => element("small", {}, daemon, source && [" (", element("code", {}, source), ")"]);

// Renders the root cause as a table cell.
export function inShort({ object, cause }) {
  if (!cause) return "";
  return element("span", {}, !same(object, cause.object) && `${cause.object.kind} ${cause.object.name}: `, element("strong", {}, cause.title),
    cause.words && `. ${cause.words}`);
}

function chainOf(chain) {
  const item = (step) => element("li", {}, linkTo(step.object), `: ${step.title}. `, step !== chain.at(-1) && step.words && `${step.words} `, decider(step));
  return element("ol", { "aria-label": "From the symptom to the cause" }, chain.map(item));
}

// Links to the field that causes a pod's problem, in the object that the pod was created from.
async function remedy({ object: { namespace, name }, field }, signal) {
  const pod = await read(pathOf(byId("pods"), namespace, name), { signal });
  const { kind, object, prefix } = sourceOf(pod, await ownersOf(pod, signal));
  if (kind.id === "pods" && !field.endsWith(".image")) {
    return element("p", { class: "legend" }, "To change the spec of a pod, delete the pod and create it again.");
  }
  const href = toObject(kind, object, { tab: "yaml", at: `${prefix}.${field}` });
  return element("p", {}, element("a", { class: "button accent", href }, `Edit ${kind.kind} ${object.metadata.name}`));
}

async function logOf({ object: metadata, log: { container, previous } }, signal) {
  const text = await lastLines({ metadata }, container, previous, signal).catch((error) => error.message);
  return [element("h3", {}, `Last lines of ${container}`), element("pre", { class: "log short" }, text || "It has written nothing.")];
}

// The page cannot test connections, so it never reports an object as healthy.
function withoutFault({ kind, namespace, name }, checked, notChecked) {
  const command = `hardway why ${kind.toLowerCase()}/${name}${namespace && ` -n ${namespace}`}`;
  const lists = `Checked: ${checked.join(", ")}. ${notChecked.length ? `Not checked: ${notChecked.join(", ")}. ` : ""}`;
  const more = HAS_LIVE_CHECKS.has(kind) && ["This page sees only the API. ", element("code", {}, command), " also tries real connections."];
  return [element("h2", {}, "The API shows no fault"), element("p", { class: "legend" }, lists, more)];
}

async function parts({ object, cause, chain, notes, checked, notChecked }, signal) {
  const noted = notes.map((note) => element("p", { class: "legend" }, note));
  if (!cause) return [...withoutFault(object, checked, notChecked), noted];
  return [
    element("h2", {}, !same(object, cause.object) && `${cause.object.kind} ${cause.object.name}: `, cause.title),
    cause.words && element("p", { class: "words" }, cause.words),
    cause.advice && element("p", {}, cause.advice),
    /Probe$/.test(cause.field) && element("p", { class: "legend" }, "This page sees only the API. ", element("code", {}, "hardway why"),
      " also repeats the probe, and shows where the program listens."),
    cause.field && await remedy(cause, signal).catch(() => ""),
    chain.length > 1 ? chainOf(chain) : element("p", {}, decider(cause)),
    cause.log && await logOf(cause, signal),
    noted,
  ];
}

export function cause(kind, signal) {
  const box = element("section", { class: "cause", "aria-live": "polite" }, element("p", { class: "legend" }, "Looking for causes…"));
  const draw = async ([explanation]) => {
    refill(box, await parts(explanation, signal));
    box.classList.toggle("well", explanation.state === "healthy");
  };
  const ask = inquire(signal, draw, (error) => box.replaceChildren(element("p", { class: "legend" }, `The causes are unknown: ${error.message}`)));
  return { element: box, update: (object) => ask([typed(kind, object)]) };
}
