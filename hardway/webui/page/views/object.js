// The view of one object: its state and related objects, its YAML, its logs, and a terminal.

import { observe, Refused } from "../core/api.js";
import { age, chip, element, pause, refill, section, table } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";
import { isWell, state } from "../core/pods.js";
import { toList, toObject } from "../core/route.js";
import { inquire, typed } from "../core/why.js";
import { actionsFor } from "../parts/actions.js";
import { cause, inShort } from "../parts/cause.js";
import { charts, limitsOf } from "../parts/charts.js";
import { data } from "../parts/data.js";
import { details, summary } from "../parts/details.js";
import { edit } from "../parts/edit.js";
import { eventTable, observeEvents } from "../parts/events.js";
import { family } from "../parts/family.js";
import { logs } from "../parts/logs.js";
import { related } from "../parts/related.js";
import { conditions, containers } from "../parts/status.js";
import { terminal } from "../parts/terminal.js";

const METRICS = "/apis/metrics.k8s.io/v1beta1";
const MANY_LABELS = 30;
const LAST = 500;
const MOST_CAUSES = 20;

// The label selector of a workload or a Service, as text.
export function selectorOf(object) {
  const { selector, template } = object.spec ?? {};
  if (!selector || !(template || object.spec.ports)) return "";
  const labels = selector.matchLabels ?? (selector.matchExpressions ? {} : selector);
  const operators = { In: "in", NotIn: "notin" };
  const expressions = (selector.matchExpressions ?? []).map(({ key, operator, values = [] }) =>
    ({ Exists: key, DoesNotExist: `!${key}` })[operator] ?? `${key} ${operators[operator]} (${values.join(",")})`);
  return [...Object.entries(labels).map(([key, value]) => `${key}=${value}`), ...expressions].join(",");
}

// The path that lists an object's pods, or "" if it has none.
function podsOf(kind, object) {
  const { namespace, name } = object.metadata;
  const pods = pathOf(byId("pods"), namespace);
  if (kind.id === "pods") return `${pods}?${new URLSearchParams({ fieldSelector: `metadata.name=${name}` })}`;
  const selector = selectorOf(object);
  return selector && namespace ? `${pods}?${new URLSearchParams({ labelSelector: selector })}` : "";
}

function facts(kind, object) {
  const { labels = {}, creationTimestamp, namespace } = object.metadata;
  const pairs = Object.entries(labels).slice(0, MANY_LABELS);
  const label = ([key, value]) => element("a", { class: "chip", href: toList(kind, namespace, `${key}=${value}`) }, `${key}=${value}`);
  return element("p", { class: "legend" }, `${age(creationTimestamp)} old `, pairs.map((pair) => [label(pair), " "]));
}

// ---- the first tab -----------------------------------------------------------------------------

function metricsOf(kind, object) {
  if (!byId("pods.metrics.k8s.io")) return [];
  const { namespace, name } = object.metadata;
  if (kind.id === "pods") return [`${METRICS}/namespaces/${namespace}/pods/${name}`, limitsOf(object)];
  if (kind.id === "nodes") return [`${METRICS}/nodes/${name}`, {}];
  const selector = selectorOf(object);
  return selector && namespace ? [`${METRICS}/namespaces/${namespace}/pods?${new URLSearchParams({ labelSelector: selector })}`, {}] : [];
}

function podList(pods, selector, causes) {
  const rows = [...pods].sort((one, other) => isWell(one) - isWell(other)).map((pod) => {
    const { word, tone } = state(pod);
    return [element("a", { href: toObject(byId("pods"), pod) }, pod.metadata.name), chip(word, tone), (!isWell(pod) && causes.get(pod.metadata.name)) || ""];
  });
  return rows.length ? table(["Pod", "State", "Cause"], rows, { label: "Pods" }) : element("p", { class: "legend" }, `It has no pods: none in its namespace has the labels ${selector}.`);
}

// Shows the pods of a workload or a Service. Unhealthy pods come first, each with its root cause.
function podsPart(kind, first, signal) {
  const box = element("div");
  let [pods, causes] = [undefined, new Map()];
  const draw = () => refill(box, section("Pods", podList(pods, selectorOf(first), causes)));
  const ask = inquire(signal, (explanations) => {
    causes = new Map(explanations.map((explanation) => [explanation.object.name, inShort(explanation)]));
    if (explanations.length) draw();
  }, () => {});
  observe(podsOf(kind, first), signal, (found) => {
    pods = found;
    draw();
    ask(pods.filter((pod) => !isWell(pod)).slice(0, MOST_CAUSES).map((pod) => typed(byId("pods"), pod)));
  });
  return box;
}

function stateParts(kind, first, signal) {
  const [running, described, content, happened] = [element("div"), element("div"), element("div"), element("div")];
  const isPod = kind.id === "pods";
  observeEvents(first, signal, (events) => happened.replaceChildren(eventTable(events)));
  const update = (object) => {
    running.replaceChildren(isPod ? section("Containers", containers(object)) : "");
    described.replaceChildren(conditions(object) ? section("Conditions", conditions(object)) : "");
    content.replaceChildren(data(kind, object) || "");
  };
  const others = isPod ? [] : [podsOf(kind, first) && podsPart(kind, first, signal), related(kind, first, signal)];
  return { element: element("div", {}, running, others, described, content, section("Events", happened)), update };
}

function overviewTab(box, kind, first, signal) {
  const parts = stateParts(kind, first, signal);
  const tree = element("div", {}, element("p", { class: "legend" }, "Looking in all kinds…"));
  const [metrics, limits] = metricsOf(kind, first);
  const curves = element("div");
  const [why, short, long] = [cause(kind, signal), summary(kind), details(kind)];
  box.append(why.element, short.element, parts.element, metrics ? section("CPU and memory", curves) : "", section("Details", long.element),
    section("Owners and dependents", tree));
  if (metrics) charts(curves, metrics, limits, signal);
  // This lists every kind, and browsers send only six requests at a time, so it runs last.
  pause(LAST, signal).then(() => family(tree, kind, first, signal)).catch((error) => tree.replaceChildren(error.message));
  return (object) => [why, short, long, parts].forEach((part) => part.update(object));
}

// ---- the page ----------------------------------------------------------------------------------

const TABS = {
  "": { title: "State", open: overviewTab },
  yaml: { title: "YAML", open: (box, kind, object, signal, query) => edit(box, kind, object.metadata, signal, query.get("at") ?? "") },
  logs: { title: "Logs", when: podsOf, open: (box, kind, object, signal) => logs(box, podsOf(kind, object), signal) },
  terminal: { title: "Terminal", when: (kind) => kind.id === "pods", open: terminal },
};

function tabs(kind, object, chosen) {
  const shown = Object.entries(TABS).filter(([, tab]) => !tab.when || tab.when(kind, object));
  return element("nav", { class: "tabs", "aria-label": "Parts" }, shown.map(([name, tab]) =>
    element("a", { href: toObject(kind, object, { tab: name }), "aria-current": name === chosen && "page" }, tab.title)));
}

export async function object(box, route, signal) {
  const [id, namespace, name] = route.parts;
  const kind = byId(id);
  if (!kind) throw new Error(`The API has no kind ${id}.`);
  document.title = `${name} · ${kind.kind} · Hardway`;
  const chosen = route.query.get("tab") ?? "";
  const [head, body, problem] = [element("div"), element("div"), element("p", { class: "problem", role: "alert" })];
  box.append(element("p", { class: "trail" }, element("a", { href: toList(kind, namespace) }, kind.kind), namespace && ` in ${namespace}`), head, problem, body);
  const only = `${pathOf(kind, namespace)}?${new URLSearchParams({ fieldSelector: `metadata.name=${name}` })}`;
  const bar = element("div", { class: "bar" });
  let [uid, update, latest, cordoned] = ["", undefined, undefined, undefined];
  observe(only, signal, async ([found]) => {
    problem.textContent = "";
    if (!found) {
      problem.textContent = uid ? `${name} is gone.` : `There is no ${kind.kind} ${name}.`;
      return;
    }
    latest = found;
    if (uid !== found.metadata.uid || cordoned !== found.spec?.unschedulable) {
      cordoned = found.spec?.unschedulable;
      bar.replaceChildren(element("h2", {}, name), ...actionsFor(kind, () => latest));
    }
    if (uid !== found.metadata.uid) {
      uid = found.metadata.uid;
      head.replaceChildren(bar, facts(kind, found), tabs(kind, found, chosen));
      body.replaceChildren();
      update = undefined;
      try {
        update = await (TABS[chosen] ?? TABS[""]).open(body, kind, found, signal, route.query);
      } catch (error) {
        if (!signal.aborted) problem.textContent = error.message;
      }
    }
    update?.(latest);
  }, (error) => { problem.textContent = error instanceof Refused ? error.message : `The API does not respond: ${error.message}`; });
}
