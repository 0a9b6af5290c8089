// Shows an explanation as `hardway why` prints it: the root cause, and then the chain that leads to it.

import { html, Prose } from "shared/html.js";
import { Loaded, polling, useLive } from "shared/live.js";
import { find, send, shorten, withQuery } from "../core/api.js";
import { byId, byKind, pathOf, typed } from "../core/kinds.js";
import { hasFinished } from "../core/pods.js";
import { commandLine, toObject } from "../core/route.js";
import { useExplanations } from "../core/why.js";
import { readable } from "../logs/buffer.js";
import { ReferenceLink } from "./basics.js";
import { ownersOf } from "./family.js";

const SHORT_MESSAGE = 140;
const LAST_LINES = 20;
const INTERVAL = 5000;
const HAS_LIVE_CHECKS = new Set([
  "Pod", "Service", "Ingress", "HTTPRoute", "GRPCRoute", "NetworkPolicy", "Node",
  "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "ReplicationController", "Job",
]);

// Returns a cause's title. It begins with the object that has the fault, unless that is among those in `about`.
function Title({ cause: { object, title }, about }) {
  const isObvious = about.some(({ kind, name }) => kind === object.kind && name === object.name);
  return html`${!isObvious && `${object.kind} ${object.name}: `}<${Prose} text=${title} />`;
}

export const ShortCause = ({ cause, about }) => html`
  <strong><${Title} cause=${cause} about=${about} /></strong>
  ${cause.words && html`<div class="legend"><${Prose} text=${shorten(cause.words, SHORT_MESSAGE)} /></div>`}`;

const Decider = ({ step: { daemon, source } }) =>
  html`<small>${daemon}${source && html` (<code>${source}</code>)`}</small>`;

function Chain({ steps }) {
  const item = (step) => html`
    <li>
      <${ReferenceLink} to=${step.object} />: <${Prose} text=${step.title} />.${" "}
      ${step !== steps.at(-1) && step.words && html`<${Prose} text="${step.words} " />`}<${Decider} step=${step} />
    </li>`;
  return html`<ol aria-label="From the symptom to the cause">${steps.map(item)}</ol>`;
}

// Returns where an object's field can be changed: `{kind, object, path}`, or `{advice}` if that is not possible.
async function findSource({ apiVersion, kind, namespace, name }, field, abort) {
  if (kind !== "Pod") {
    return { kind: byKind(apiVersion, kind), object: { metadata: { namespace, name } }, path: `spec.${field}` };
  }
  const pod = await find(pathOf(byId("pods"), namespace, name), { abort });
  if (!pod) return {};
  const top = (await ownersOf(pod, abort))
    .findLast(({ object }) => object.spec?.template?.spec || object.spec?.jobTemplate);
  if (top?.kind.id === "jobs.batch") {
    return {
      advice: `The template of a Job cannot be changed. Delete ${top.object.metadata.name}, and create it again.`,
    };
  }
  if (top) {
    return { ...top, path: `${top.object.spec.jobTemplate ? "spec.jobTemplate." : ""}spec.template.spec.${field}` };
  }
  if (field.endsWith(".image") && !hasFinished(pod)) return { kind: byId("pods"), object: pod, path: `spec.${field}` };
  return { advice: "To change this field of a pod, delete the pod, and create it again." };
}

function Remedy({ cause: { object: subject, field } }) {
  const { value: { kind, object, path, advice } = {} } =
    useLive(polling((abort) => findSource(subject, field, abort), INTERVAL), [subject.name, field]);
  if (!kind) return advice && html`<p class="legend">${advice}</p>`;
  return html`
    <p>
      <a class="button accent" href=${toObject(kind, object, { tab: "yaml", at: path })}>
        Edit ${kind.kind} ${object.metadata.name}
      </a>
    </p>`;
}

function LastLines({ cause: { object: pod, log } }) {
  const path = withQuery(pathOf(byId("pods"), pod.namespace, pod.name, "log"), { ...log, tailLines: LAST_LINES });
  const live = useLive(polling(async (abort) => (await send(path, { accept: "*/*", abort })).text(), INTERVAL), [path]);
  return html`
    <h3>Last lines of ${log.container}</h3>
    <${Loaded} live=${live} what="the log" empty="The container has written nothing.">
      ${(text) => html`<pre class="text" tabindex="0">${readable(text)}</pre>`}
    <//>`;
}

// The page cannot test connections, so it never calls an object healthy.
function NoFault({ explanation: { object: { kind, namespace, name }, checked, notChecked } }) {
  const command = commandLine("hardway", `why ${kind.toLowerCase()}/${name}${namespace && ` -n ${namespace}`}`);
  return html`
    <h2>The API shows no fault</h2>
    <p class="legend">
      Checked: ${checked.join(", ")}.
      ${notChecked.length > 0 && ` Not checked: ${notChecked.join(", ")}.`}
      ${HAS_LIVE_CHECKS.has(kind) &&
        html` This page sees only the API. <code>${command}</code> also tries real connections.`}
    </p>`;
}

const Fault = ({ explanation: { object, cause, chain } }) => html`
  <h2><${Title} cause=${cause} about=${[object]} /></h2>
  ${cause.words && html`<p class="words"><${Prose} text=${cause.words} /></p>`}
  ${cause.advice && html`<p><${Prose} text=${cause.advice} /></p>`}
  ${/Probe$/.test(cause.field) && html`
    <p class="legend">
      This page sees only the API. <code>${commandLine("hardway", "why")}</code> also repeats the probe, and shows where
      the program listens.
    </p>`}
  ${cause.field && html`<${Remedy} cause=${cause} />`}
  ${chain.length > 1 ? html`<${Chain} steps=${chain} />` : html`<p><${Decider} step=${cause} /></p>`}
  ${cause.log && html`<${LastLines} cause=${cause} />`}`;

export function Cause({ kind, object }) {
  const { value, error } = useExplanations([typed(kind, object)]);
  const explanation = value?.get(object.metadata.uid);
  const show = ({ cause, notes }) => html`
    <${cause ? Fault : NoFault} explanation=${explanation} />
    ${notes.map((note) => html`<p class="legend"><${Prose} text=${note} /></p>`)}`;
  return html`
    <section class="cause ${explanation?.cause ? "fault" : ""}" aria-label="Diagnosis" aria-live="polite">
      <${Loaded} live=${{ value: explanation, error }} what="the diagnosis">${show}<//>
    </section>`;
}
