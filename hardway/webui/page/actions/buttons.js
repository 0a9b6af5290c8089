// The buttons for the actions that a kind supports, and their dialogs.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { html } from "shared/html.js";
import { Loaded, polling, useLive } from "shared/live.js";
import { Age } from "shared/time.js";
import { mergePatch, shorten, withQuery } from "../core/api.js";
import { fullName } from "../core/facts.js";
import { toJson } from "../core/json.js";
import { objectPath } from "../core/kinds.js";
import { patchBetween } from "../editor/changes.js";
import { Dialog, openDialog } from "./dialog.js";
import { DrainDialog } from "./drain.js";
import { remove, restart, revisionsOf, rollBack, runCronJob, scale, setCordoned } from "./operations.js";

const WITH_ROLLOUTS = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];
const INTERVAL = 3000;
const MOST_DIFFERENCES = 5;
const LONGEST_VALUE = 80;
const ALSO_DELETED = {
  namespaces: "Everything in the namespace is deleted too.",
  "customresourcedefinitions.apiextensions.k8s.io": "All objects of this kind are deleted too, in all namespaces.",
};

// The current number is selected, so that typing replaces it.
function ReplicasField({ input, scale: { spec, status } }) {
  useLayoutEffect(() => {
    input.current.value = spec?.replicas ?? 0;
    input.current.focus();
    input.current.select();
  }, []);
  return html`
    <label>
      Replicas (there are ${status?.replicas ?? 0} now)
      <input ref=${input} type="number" min="0" required />
    </label>`;
}

function ScaleDialog({ kind, object }) {
  const live = useLive(async (publish) => {
    // An empty dry run returns the current numbers, and needs only the permission that `kubectl scale` needs.
    publish((await mergePatch(withQuery(objectPath(kind, object, "scale"), { dryRun: "All" }), {})).object);
    await new Promise(() => {});
  }, []);
  const input = useRef();
  return html`
    <${Dialog} title="Scale ${fullName(object)}" verb="Scale" isReady=${Boolean(live.value)}
      act=${() => scale(kind, object, input.current.valueAsNumber)}>
      <${Loaded} live=${live} what="the number of replicas">
        ${(value) => html`<${ReplicasField} input=${input} scale=${value} />`}
      <//>
    <//>`;
}

const RestartDialog = ({ kind, object }) => html`
  <${Dialog} title="Restart ${fullName(object)}?" verb="Restart" act=${() => restart(kind, object)}>
    <p>Its pods are replaced according to its update strategy.</p>
  <//>`;

// Describes a revision by what a rollback to it would change in the pod template.
function Revision({ revision: { number, template, metadata }, current, isChosen, choose }) {
  const changes = patchBetween(current.template, template);
  const describe = ({ path, value }) => html`
    <li>
      <code>${path.slice(1).replaceAll("/", ".").replaceAll("~1", "/")}</code>: ${value === undefined
        ? "removed" : shorten(toJson(value), LONGEST_VALUE)}
    </li>`;
  const cause = metadata.annotations?.["kubernetes.io/change-cause"];
  return html`
    <label class="switch">
      <input type="radio" name="revision" value=${number} checked=${isChosen} onChange=${choose} />
      <span>
        <strong>Revision ${number}</strong>,${" "}
        <${Age} since=${metadata.creationTimestamp} /> old
          ${cause && `: ${cause}`}
      </span>
    </label>
    <ul class="legend">
      ${changes.slice(0, MOST_DIFFERENCES).map(describe)}
      ${changes.length > MOST_DIFFERENCES && html`<li>and ${changes.length - MOST_DIFFERENCES} more</li>`}
    </ul>`;
}

function RollBackDialog({ kind, object }) {
  const all = useLive(polling((abort) => revisionsOf(kind, object, abort), INTERVAL), []);
  const live = { ...all, value: all.value?.slice(1) };
  const [picked, pick] = useState();
  const chosen = picked ?? live.value?.[0]?.number;
  const option = (revision) => html`
    <${Revision} key=${revision.metadata.uid} revision=${revision} current=${all.value[0]}
      isChosen=${revision.number === chosen} choose=${() => pick(revision.number)} />`;
  return html`
    <${Dialog} title="Roll back ${fullName(object)}" verb="Roll back" isReady=${chosen !== undefined}
      act=${() => rollBack(kind, object, chosen)}>
      <${Loaded} live=${live} what="the revisions" empty="There is no earlier revision.">
        ${(revisions) => revisions.map(option)}
      <//>
    <//>`;
}

const RunDialog = ({ kind, object }) => html`
  <${Dialog} title="Run ${fullName(object)} now?" verb="Run" act=${() => runCronJob(kind, object)}>
    <p>This creates one Job from the CronJob's template.</p>
  <//>`;

const cordonVerb = (node) => (node.spec.unschedulable ? "Uncordon" : "Cordon");

const CordonDialog = ({ kind, object: node }) => html`
  <${Dialog} title="${cordonVerb(node)} ${node.metadata.name}?" verb=${cordonVerb(node)}
    act=${() => setCordoned(kind, node, !node.spec.unschedulable)}>
    <p>${node.spec.unschedulable
      ? "New pods can be scheduled to the node again."
      : "No new pods are scheduled to the node. Its current pods stay."}</p>
  <//>`;

export function DeleteDialog({ kind, objects }) {
  const title = objects.length === 1
    ? `Delete ${kind.kind} ${fullName(objects[0])}?`
    : `Delete ${objects.length} ${kind.resource}?`;
  return html`
    <${Dialog} title=${title} verb="Delete" isDangerous act=${(progress) => remove(kind, objects, progress)}>
      <p>${ALSO_DELETED[kind.id] ?? "Dependent objects are deleted too."}</p>
      ${objects.length > 1 && html`<ul>${objects.map((object) => html`<li>${fullName(object)}</li>`)}</ul>`}
    <//>`;
}

export function ActionButtons({ kind, object }) {
  const button = (text, Component, tone) => html`
    <button type="button" class=${tone} onClick=${() => openDialog(Component, { kind, object, objects: [object] })}>
      ${text}
    </button>`;
  return [
    kind.subresources.has("scale") && button("Scale", ScaleDialog),
    WITH_ROLLOUTS.includes(kind.id) && button("Restart", RestartDialog),
    WITH_ROLLOUTS.includes(kind.id) && button("Roll back", RollBackDialog),
    kind.id === "cronjobs.batch" && button("Run now", RunDialog),
    kind.id === "nodes" && button(cordonVerb(object), CordonDialog),
    kind.id === "nodes" && button("Drain", DrainDialog),
    kind.verbs.has("delete") && button("Delete", DeleteDialog, "danger"),
  ];
}
