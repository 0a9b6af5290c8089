// Drains a node as `kubectl drain --ignore-daemonsets` does.

import { useState } from "preact/hooks";
import { html } from "shared/html.js";
import { Loaded } from "shared/live.js";
import { pause } from "shared/time.js";
import { CONFLICT, NOT_FOUND, send } from "../core/api.js";
import { controllerOf, count, fullName } from "../core/facts.js";
import { byId, listPath, objectPath } from "../core/kinds.js";
import { hasFinished } from "../core/pods.js";
import { readList, useList } from "../core/watch.js";
import { Dialog } from "./dialog.js";
import { setCordoned } from "./operations.js";

const TOO_MANY_REQUESTS = 429;
const POLL_INTERVAL = 1000;
const EVICTION_INTERVAL = 5000;
const STOP = "Stop draining";

// kubectl refuses to evict these pods unless it gets the flag. Here, the user consents for the pods that are listed.
const RISKS = [
  {
    flag: "--force",
    applies: (pod) => !controllerOf(pod),
    consequence: "has no controller, so it will not be recreated",
    consent: "Also delete the pods that have no controller",
  },
  {
    flag: "--delete-emptydir-data",
    applies: (pod) => pod.spec.volumes?.some((volume) => volume.emptyDir),
    consequence: "will lose the data in its emptyDir volume",
    consent: "Also delete the data in emptyDir volumes",
  },
];

const podsPath = (node) => listPath("pods", "", { fieldSelector: `spec.nodeName=${node.metadata.name}` });
const risksOf = (pod) => RISKS.filter((risk) => !hasFinished(pod) && risk.applies(pod));
const consentKey = (risk, pod) => `${risk.flag} ${pod.metadata.uid}`;

// Static pods and the running pods of DaemonSets stay on their node.
const isEvictable = (pod) => !pod.metadata.annotations?.["kubernetes.io/config.mirror"]
  && (hasFinished(pod) || controllerOf(pod)?.kind !== "DaemonSet");

// Asks for a pod's eviction. Returns "" if it was granted, and the API's reason if it should be tried again later.
async function evict(pod) {
  const { name, namespace, uid } = pod.metadata;
  const body = {
    apiVersion: "policy/v1", kind: "Eviction", metadata: { name, namespace }, deleteOptions: { preconditions: { uid } },
  };
  try {
    await send(objectPath(byId("pods"), pod, "eviction"), { method: "POST", body });
  } catch (error) {
    const isNamespaceEnding = error.causes?.some((cause) => cause.reason === "NamespaceTerminating");
    if ([TOO_MANY_REQUESTS, CONFLICT].includes(error.code) || isNamespaceEnding) return error.message;
    if (error.code !== NOT_FOUND) throw new Error(`Could not evict ${fullName(pod)}: ${error.message}`);
  }
  return "";
}

// Evicts pods, tries again for as long as a disruption budget refuses, and waits until all of them are gone.
// A pod whose eviction fails is left out, and reported at the end.
async function evictAll(node, pods, { abort, report }) {
  const failures = [];
  let remaining = pods.map((pod) => ({ pod, due: 0 }));
  while (remaining.length) {
    for (const eviction of remaining.filter(({ due }) => due <= Date.now())) {
      abort.throwIfAborted();
      eviction.refusal = await evict(eviction.pod).catch((error) => {
        failures.push(error.message);
        remaining = remaining.filter((each) => each !== eviction);
      });
      eviction.due = eviction.refusal ? Date.now() + EVICTION_INTERVAL : Infinity;
    }
    report(html`<ul>${failures.map((text) => html`<li class="bad">${text}</li>`)}${remaining.map(({ pod, refusal }) =>
      html`<li>${fullName(pod)}: ${refusal
        ? `${refusal} Trying again every ${EVICTION_INTERVAL / 1000} seconds.` : "terminating"}</li>`)}</ul>`, STOP);
    await pause(POLL_INTERVAL, abort);
    const present = new Set((await readList(podsPath(node), { abort })).map((pod) => pod.metadata.uid));
    remaining = remaining.filter(({ pod }) => present.has(pod.metadata.uid));
  }
  if (failures.length) throw new Error(`All other pods were evicted.\n${failures.join("\n")}`);
}

async function drain(kind, node, consents, progress) {
  progress.report("Cordoning the node…", STOP);
  await setCordoned(kind, node, true);
  const pods = (await readList(podsPath(node))).filter(isEvictable);
  const refusals = pods.flatMap((pod) => risksOf(pod).filter((risk) => !consents.includes(consentKey(risk, pod)))
    .map((risk) => `${fullName(pod)} ${risk.consequence}.`));
  if (refusals.length) {
    throw new Error(
      `The node is cordoned, but no pod was evicted. To continue, tick the boxes above.\n${refusals.join("\n")}`);
  }
  try {
    await evictAll(node, pods, progress);
  } catch (error) {
    throw new Error(
      `The drain has stopped, and the node stays cordoned. ${progress.abort.aborted ? "" : error.message}`);
  }
  return `Node ${node.metadata.name} is drained: ${count(pods.length, "pod")} evicted.`;
}

// The box is unticked again when another pod with this risk arrives.
function Consent({ risk, pods, consents, setConsents }) {
  const keys = pods.filter((pod) => risksOf(pod).includes(risk)).map((pod) => consentKey(risk, pod));
  const isGiven = keys.every((key) => consents.includes(key));
  const toggle = () => setConsents(isGiven ? consents.filter((key) => !keys.includes(key)) : [...consents, ...keys]);
  return keys.length > 0 && html`
    <label class="switch">
      <input type="checkbox" name=${risk.flag} checked=${isGiven} onChange=${toggle} /> ${risk.consent}
    </label>`;
}

export function DrainDialog({ kind, object: node }) {
  const all = useList(podsPath(node));
  const live = { ...all, value: all.value?.filter(isEvictable) };
  const [consents, setConsents] = useState([]);
  const item = (pod) => html`
    <li>${fullName(pod)} <span class="bad">${risksOf(pod).map((risk) => risk.consequence).join(", and ")}</span></li>`;
  const show = (pods) => html`
    <ul>${pods.map(item)}</ul>
    ${RISKS.map((risk) =>
      html`<${Consent} risk=${risk} pods=${pods} consents=${consents} setConsents=${setConsents} />`)}`;
  return html`
    <${Dialog} title="Drain ${node.metadata.name}?" verb="Drain" isDangerous isReady=${Boolean(live.value)}
      act=${(progress) => drain(kind, node, consents, progress)}>
      <p>
        The node is cordoned, and its pods are evicted as their disruption budgets allow.${" "}
        Static pods and those of DaemonSets stay.
      </p>
      <${Loaded} live=${live} what="the node's pods" empty="The node has no pods to evict.">${show}<//>
    <//>`;
}
