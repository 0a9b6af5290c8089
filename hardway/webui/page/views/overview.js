// The first page: the pods, workloads, claims and nodes that need attention with the cause of each, and the last warnings.

import { observe } from "../core/api.js";
import { chip, element, refill, section, table } from "../core/dom.js";
import { isSuspect } from "../core/facts.js";
import { byId, byKind, pathOf } from "../core/kinds.js";
import { isWell, state } from "../core/pods.js";
import { toObject } from "../core/route.js";
import { inquire, typed } from "../core/why.js";
import { inShort } from "../parts/cause.js";
import { eventRow, newestFirst } from "../parts/events.js";

const MOST = 50;
const OTHERS = ["nodes", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "persistentvolumeclaims"];

const failure = (box) => (error) => box.replaceChildren(element("p", { class: "problem" }, error.message));
const linkTo = (object, text) => element("a", { href: toObject(byKind(object.apiVersion, object.kind), object) }, text);

function watchPods(box, namespace, signal, onChange) {
  const [sum, rows] = [element("p"), element("div")];
  const row = (pod, explanation) => [linkTo(pod, pod.metadata.name), inShort(explanation), chip(state(pod).word, state(pod).tone), pod.metadata.namespace];
  const ask = inquire(signal, (explanations, pods) => refill(rows, pods.length
    ? table(["Pod", "Cause", "State", "Namespace"], pods.map((pod, at) => row(pod, explanations[at])), { label: "Pods that need attention" }) : ""), failure(rows));
  observe(pathOf(byId("pods"), namespace), signal, (pods) => {
    onChange(pods);
    const waiting = pods.filter((pod) => !isWell(pod));
    sum.textContent = waiting.length ? `${waiting.length} of ${pods.length} pods do not run or are not ready.` : `All ${pods.length} pods are well.`;
    sum.className = waiting.length ? "" : "good";
    if (!sum.isConnected) box.replaceChildren(sum, rows);
    ask(waiting.slice(0, MOST).map((pod) => typed(byId("pods"), pod)));
  }, failure(box));
}

function watchOthers(box, namespace, signal) {
  const ask = inquire(signal, (explanations, objects) => {
    const rows = objects.flatMap((object, at) => (explanations[at].cause
      ? [[linkTo(object, `${object.kind} ${object.metadata.name}`), inShort(explanations[at]), object.metadata.namespace]] : []));
    refill(box, rows.length ? table(["Object", "Cause", "Namespace"], rows, { label: "Others that need attention" }) : "");
  }, failure(box));
  const suspects = new Map(OTHERS.map(byId).filter(Boolean).map((kind) => [kind, []]));
  for (const kind of suspects.keys()) {
    observe(pathOf(kind, namespace), signal, (found) => {
      suspects.set(kind, found.filter((object) => isSuspect(kind.id, object)).map((object) => typed(kind, object)));
      ask([...suspects.values()].flat().slice(0, MOST));
    });
  }
}

// A pod often fails its first probes while it starts. That is over once it is ready, or gone. Its own page keeps those events.
function withoutPassedProbes(events, pods) {
  if (!pods) return events;
  const unwell = new Set(pods.filter((pod) => !isWell(pod)).map((pod) => pod.metadata.uid));
  const isOfProbe = (event) => event.reason === "Unhealthy" && /^(Readiness|Startup) probe/.test(event.message);
  return events.filter((event) => !isOfProbe(event) || unwell.has(event.involvedObject.uid));
}

function drawWarnings(box, { events, pods }) {
  if (!events) return;
  const rows = newestFirst(withoutPassedProbes(events, pods)).slice(0, MOST).map((event) => {
    const { apiVersion = "v1", kind, namespace = "", name } = event.involvedObject;
    const [known, text] = [byKind(apiVersion, kind), `${kind} ${namespace && `${namespace}/`}${name}`];
    return [known ? element("a", { href: toObject(known, { metadata: { namespace: known.namespaced ? namespace : "", name } }) }, text) : text, ...eventRow(event)];
  });
  refill(box, rows.length ? table(["Object", "Age", "Reason", "Message"], rows, { label: "Warnings" }) : element("p", { class: "legend" }, "None in the last hour."));
}

export async function overview(box, route, signal) {
  const namespace = route.query.get("ns") ?? "";
  document.title = "Hardway objects";
  const [pods, others, warnings] = [element("div"), element("div"), element("div")];
  box.append(section("Needs attention", pods, others), section("Warnings", warnings));
  const seen = {};
  const redraw = (change) => drawWarnings(warnings, Object.assign(seen, change));
  watchPods(pods, namespace, signal, (found) => redraw({ pods: found }));
  watchOthers(others, namespace, signal);
  observe(`${pathOf(byId("events"), namespace)}?fieldSelector=type%3DWarning`, signal, (found) => redraw({ events: found }),
    (error) => warnings.replaceChildren(error.message));
}
