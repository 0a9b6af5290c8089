// The start page: the pods, workloads, Services, Ingresses, claims and nodes that need attention, each with its cause, and recent warnings.

import { observe } from "../core/api.js";
import { chip, element, refill, section, table } from "../core/dom.js";
import { isSuspect, servedServices } from "../core/facts.js";
import { byId, byKind, pathOf } from "../core/kinds.js";
import { isWell, state } from "../core/pods.js";
import { toObject } from "../core/route.js";
import { inquire, typed } from "../core/why.js";
import { inShort } from "../parts/cause.js";
import { eventRow, newestFirst } from "../parts/events.js";

const MOST = 50;
const OTHERS = ["nodes", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "persistentvolumeclaims",
  "services", "ingresses.networking.k8s.io"];
const SLICES = "endpointslices.discovery.k8s.io";

const failure = (box) => (error) => box.replaceChildren(element("p", { class: "problem" }, error.message));
const linkTo = (object, text) => element("a", { href: toObject(byKind(object.apiVersion, object.kind), object) }, text);

const allReady = (count) => ["There are no pods.", "The only pod is ready or has completed."][count] ?? `All ${count} pods are ready or have completed.`;

function watchPods(box, namespace, signal, onChange) {
  const [sum, rows] = [element("p"), element("div")];
  const row = (pod, explanation) => [linkTo(pod, pod.metadata.name), inShort(explanation), chip(state(pod).word, state(pod).tone), pod.metadata.namespace];
  const ask = inquire(signal, (explanations, pods) => refill(rows, pods.length
    ? table(["Pod", "Cause", "State", "Namespace"], pods.map((pod, at) => row(pod, explanations[at])), { label: "Pods that need attention" }) : ""), failure(rows));
  observe(pathOf(byId("pods"), namespace), signal, (pods) => {
    onChange(pods);
    const waiting = pods.filter((pod) => !isWell(pod));
    sum.textContent = waiting.length ? `${waiting.length} of ${pods.length} pods do not run or are not ready.` : allReady(pods.length);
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
  const objects = new Map(OTHERS.map(byId).filter(Boolean).map((kind) => [kind, []]));
  let served;
  const update = () => ask([...objects].flatMap(([kind, found]) =>
    found.filter((object) => isSuspect(kind.id, object, served)).map((object) => typed(kind, object))).slice(0, MOST));
  for (const kind of objects.keys()) {
    observe(pathOf(kind, namespace), signal, (found) => {
      objects.set(kind, found);
      update();
    });
  }
  if (!byId(SLICES)) return;
  observe(pathOf(byId(SLICES), namespace), signal, (slices) => {
    served = servedServices(slices);
    update();
  });
}

// Pods often fail their first probes during startup, so hide those events once the pod is ready or gone. Its own page still shows them.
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
  const limit = element("p", { class: "legend" }, "This page sees only the API. ", element("code", {}, "hardway why"), " also tries real connections.");
  box.append(section("Needs attention", pods, others, limit), section("Warnings", warnings));
  const seen = {};
  const redraw = (change) => drawWarnings(warnings, Object.assign(seen, change));
  watchPods(pods, namespace, signal, (found) => redraw({ pods: found }));
  watchOthers(others, namespace, signal);
  observe(`${pathOf(byId("events"), namespace)}?fieldSelector=type%3DWarning`, signal, (found) => redraw({ events: found }),
    (error) => warnings.replaceChildren(error.message));
}
