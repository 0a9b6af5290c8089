// The first page: the pods, workloads, claims and nodes that need attention with the cause of each, and the last warnings.

import { observe } from "../core/api.js";
import { chip, element, section, table } from "../core/dom.js";
import { troubleOf } from "../core/facts.js";
import { byId, byKind, pathOf } from "../core/kinds.js";
import { toObject } from "../core/route.js";
import { causes, isWell, state } from "../core/why.js";
import { eventRow, newestFirst } from "../parts/events.js";

const MOST = 50;
const OTHERS = ["nodes", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "persistentvolumeclaims"];

function podRow(pod) {
  const { word, tone } = state(pod);
  const [cause] = causes(pod);
  const { namespace, name } = pod.metadata;
  return [element("a", { href: toObject(byId("pods"), pod) }, name),
    cause ? element("span", {}, element("strong", {}, cause.title), cause.words && ` ${cause.words}`) : "It is starting.", chip(word, tone), namespace];
}

function drawPods(box, pods) {
  const waiting = pods.filter((pod) => !isWell(pod));
  const words = waiting.length ? `${waiting.length} of ${pods.length} pods do not run or are not ready.` : `All ${pods.length} pods are well.`;
  box.replaceChildren(element("p", { class: waiting.length ? "" : "good" }, words),
    waiting.length ? table(["Pod", "Cause", "State", "Namespace"], waiting.slice(0, MOST).map(podRow), { label: "Pods that need attention" }) : "");
}

// `lists` has the objects of each kind.
function drawOthers(box, lists) {
  const rows = [...lists].flatMap(([kind, objects]) => objects.filter((object) => troubleOf(kind.id, object)).map((object) =>
    [element("a", { href: toObject(kind, object) }, `${kind.kind} ${object.metadata.name}`), troubleOf(kind.id, object), object.metadata.namespace]));
  box.replaceChildren(rows.length ? table(["Object", "Cause", "Namespace"], rows.slice(0, MOST), { label: "Others that need attention" }) : "");
}

function drawWarnings(box, events) {
  const rows = newestFirst(events).slice(0, MOST).map((event) => {
    const { apiVersion = "v1", kind, namespace = "", name } = event.involvedObject;
    const [known, text] = [byKind(apiVersion, kind), `${kind} ${namespace && `${namespace}/`}${name}`];
    return [known ? element("a", { href: toObject(known, { metadata: { namespace: known.namespaced ? namespace : "", name } }) }, text) : text, ...eventRow(event)];
  });
  box.replaceChildren(rows.length ? table(["Object", "Age", "Reason", "Message"], rows, { label: "Warnings" }) : element("p", { class: "legend" }, "None in the last hour."));
}

export async function overview(box, route, signal) {
  const namespace = route.query.get("ns") ?? "";
  document.title = "Hardway objects";
  const [pods, others, warnings] = [element("div"), element("div"), element("div")];
  box.append(section("Needs attention", pods, others), section("Warnings", warnings));
  observe(pathOf(byId("pods"), namespace), signal, (found) => drawPods(pods, found), (error) => pods.replaceChildren(error.message));
  const lists = new Map(OTHERS.map(byId).filter(Boolean).map((kind) => [kind, []]));
  for (const kind of lists.keys()) observe(pathOf(kind, namespace), signal, (found) => drawOthers(others, lists.set(kind, found)));
  observe(`${pathOf(byId("events"), namespace)}?fieldSelector=type%3DWarning`, signal, (found) => drawWarnings(warnings, found),
    (error) => warnings.replaceChildren(error.message));
}
