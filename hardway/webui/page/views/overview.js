// The start page: the faults of pods, workloads, Services, Ingresses, claims and nodes, and the recent warnings.

import { html, Section, Table } from "shared/html.js";
import { isForbidden, Loaded } from "shared/live.js";
import { controllerOf, count, isSuspect, servedServices } from "../core/facts.js";
import { byId, listPath, typed } from "../core/kinds.js";
import { isWell, stateOf } from "../core/pods.js";
import { commandLine, namespace } from "../core/route.js";
import { useList, useLists } from "../core/watch.js";
import { useExplanations } from "../core/why.js";
import { ReferenceLink, useTitle } from "../parts/basics.js";
import { ShortCause } from "../parts/cause.js";
import { eventCells, newestFirst } from "../parts/events.js";

const MOST = 50;
const MOST_AFFECTED = 4;
const LONGEST_WARNING = 200;
const SLICES = "endpointslices.discovery.k8s.io";
const OTHERS = [
  "nodes", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "persistentvolumeclaims",
  "services", "ingresses.networking.k8s.io",
];

// Returns the objects that may have a problem: `{pods, others}`, each with its kind.
function suspectsIn(lists) {
  const slices = lists.get(SLICES)?.value;
  const served = slices && servedServices(slices);
  const among = (id, isWanted) =>
    (lists.get(id)?.value ?? []).filter(isWanted).map((object) => typed(byId(id), object));
  return {
    pods: among("pods", (pod) => !isWell(pod)),
    others: OTHERS.flatMap((id) => among(id, (object) => isSuspect(id, object, served))),
  };
}

// Groups objects by their root cause, so that a fault is listed once for a Service, its Deployment and all its pods.
function faultsOf(suspects, explanations, pods) {
  const controllers = new Map(pods.map((pod) =>
    [`${pod.metadata.namespace}/${pod.metadata.name}`, controllerOf(pod)?.uid]));
  const faults = new Map();
  for (const suspect of suspects) {
    const explanation = explanations.get(suspect.metadata.uid);
    if (!explanation || (!explanation.cause && suspect.kind !== "Pod")) continue;
    const cause = explanation.cause ?? { object: explanation.object, title: stateOf(suspect).word };
    const place = `${cause.object.namespace}/${cause.object.name}`;
    const controller = cause.object.kind === "Pod" && controllers.get(place);
    const key = `${cause.object.kind} ${controller || place} ${cause.title}`;
    if (!faults.has(key)) faults.set(key, { cause, affected: [] });
    faults.get(key).affected.push(explanation.object);
  }
  return [...faults.values()];
}

function faultCells({ cause, affected }) {
  const more = affected.length - MOST_AFFECTED;
  const links = affected.slice(0, MOST_AFFECTED).map((object) => html`<li><${ReferenceLink} to=${object} /></li>`);
  return [
    html`<${ShortCause} cause=${cause} about=${affected} />`,
    html`<ul class="plain">${links}${more > 0 && html`<li>and ${more} more</li>`}</ul>`,
    !namespace.value && affected[0].namespace,
  ];
}

function Faults({ lists }) {
  const { pods, others } = suspectsIn(lists);
  const suspects = [...others.slice(0, MOST), ...pods.slice(0, MOST)];
  const live = useExplanations(suspects);
  const unexamined = pods.length + others.length - suspects.length;
  function show(explanations) {
    const rows = faultsOf(suspects, explanations, lists.get("pods").value ?? []).map(faultCells);
    return rows.length > 0
      && html`<${Table} label="Faults" columns=${["Cause", "Affects", "Namespace"]} rows=${rows} />`;
  }
  return html`
    ${suspects.length > 0 && html`<${Loaded} live=${live} what="the causes">${show}<//>`}
    ${unexamined > 0 && html`
      <p class="legend">${count(unexamined, "more object")} may need attention. Choose a namespace to see fewer.</p>`}`;
}

function podSummary(pods) {
  const unwell = pods.filter((pod) => !isWell(pod)).length;
  if (unwell) return html`<p>Pods that are not running or not ready: ${unwell} of ${pods.length}.</p>`;
  const text = pods.length === 1
    ? "The only pod is ready or has completed."
    : `All ${pods.length} pods are ready or have completed.`;
  return html`<p class="good">${text}</p>`;
}

// Names the kinds that could not be listed, so that their faults are not taken to be absent.
function Unchecked({ lists }) {
  const named = (isWanted) => [...lists].filter(([id, { error }]) => id !== "pods" && error && isWanted(error))
    .map(([id]) => byId(id).resource).join(", ");
  const [forbidden, failed] = [named(isForbidden), named((error) => !isForbidden(error))];
  return html`
    ${forbidden && html`<p class="legend">Not checked, because you are not allowed to list them: ${forbidden}.</p>`}
    ${failed && html`
      <p class="notice failed" role="alert"><strong>Could not check: ${failed}. Trying again…</strong></p>`}`;
}

// Hides the warnings about deleted objects, and the failed probes of pods that have become ready since.
function withoutObsolete(events, lists) {
  const loaded = [...lists].filter(([, { value }]) => value);
  const kinds = new Set(loaded.map(([id]) => `${byId(id).apiVersion} ${byId(id).kind}`));
  const objects = new Map(loaded.flatMap(([, { value }]) => value).map((object) => [object.metadata.uid, object]));
  return events.filter(({ involvedObject: { apiVersion = "v1", kind, uid }, reason, message }) => {
    // The kubelet puts a node's name in place of its UID.
    if (!uid || kind === "Node" || !kinds.has(`${apiVersion} ${kind}`)) return true;
    const isAboutProbe = reason === "Unhealthy" && /^(Readiness|Startup) probe/.test(message);
    return objects.has(uid) && !(isAboutProbe && isWell(objects.get(uid)));
  });
}

function Warnings({ lists }) {
  const events = useList(listPath("events", namespace.value, { fieldSelector: "type=Warning" }));
  const live = { ...events, value: events.value && newestFirst(withoutObsolete(events.value, lists)) };
  const cells = (event) => [
    html`<${ReferenceLink} to=${event.involvedObject} />`, ...eventCells(event, LONGEST_WARNING),
    !namespace.value && event.metadata.namespace,
  ];
  const show = (warnings) => html`
    <${Table} label="Warnings" columns=${["Object", "Last seen", "Reason", "Message", "Namespace"]}
      rows=${warnings.slice(0, MOST).map(cells)} />
    ${warnings.length > MOST && html`<p class="legend">These are the newest ${MOST} of ${warnings.length}.</p>`}`;
  return html`<${Loaded} live=${live} what="the warnings" empty="There are no recent warnings.">${show}<//>`;
}

export function Overview() {
  useTitle("Objects");
  const ids = ["pods", SLICES, ...OTHERS].filter(byId);
  const values = useLists(ids.map((id) => listPath(id, namespace.value)));
  const lists = new Map(ids.map((id, index) => [id, values[index]]));
  return html`
    <${Section} title="Needs attention">
      <${Loaded} live=${lists.get("pods")} what="the pods" empty="There are no pods.">${podSummary}<//>
      <${Faults} key=${namespace.value} lists=${lists} />
      <${Unchecked} lists=${lists} />
      <p class="legend">This page sees only the API. <code>${commandLine("hardway", "why")}</code> also tries real connections.</p>
    <//>
    <${Section} title="Warnings"><${Warnings} lists=${lists} /><//>`;
}
