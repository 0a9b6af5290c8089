// The actions on objects. Each has the result of the kubectl command that its comment names, including the refusals,
// and returns a message for the user.

import { pause } from "shared/time.js";
import { find, jsonPatch, mergePatch, NOT_FOUND, read, send, write } from "../core/api.js";
import { controllerOf, count, fullName, LAST_APPLIED, selectorOf } from "../core/facts.js";
import { equal, without } from "../core/json.js";
import { listPath, objectPath } from "../core/kinds.js";
import { commandLine } from "../core/route.js";
import { readList } from "../core/watch.js";

const RESTARTED_AT = "kubectl.kubernetes.io/restartedAt";
const REVISION = "deployment.kubernetes.io/revision";
const HASH = "pod-template-hash";
// A Deployment's rollback takes all other annotations, such as the change cause, from the old revision.
const KEPT_IN_ROLLBACK = [
  LAST_APPLIED, REVISION, "deployment.kubernetes.io/revision-history", "deployment.kubernetes.io/desired-replicas",
  "deployment.kubernetes.io/max-replicas", "deprecated.deployment.rollback.to",
];
const LONGEST_JOB_PREFIX = 50;
const DELETION_POLL_INTERVAL = 500;

const named = (kind, object) => `${kind.kind} ${fullName(object)}`;
const withWarnings = (message, { warnings }) =>
  [message, ...warnings.map((warning) => `Warning: ${warning}`)].join(" ");

// Reads a workload again, and refuses to continue if its rollout is paused.
async function readUnpaused(kind, object, verb) {
  const current = await read(objectPath(kind, object));
  if (!current.spec.paused) return current;
  const { name, namespace } = object.metadata;
  const resume = commandLine("kubectl", `rollout resume deployment/${name} -n ${namespace}`);
  throw new Error(`Cannot ${verb} a paused Deployment. Run \`${resume}\` first.`);
}

// kubectl scale
export async function scale(kind, object, replicas) {
  const result = await mergePatch(objectPath(kind, object, "scale"), { spec: { replicas } });
  return withWarnings(`${named(kind, object)} is set to ${count(replicas, "replica")}.`, result);
}

// kubectl rollout restart
export async function restart(kind, object) {
  const { spec } = await readUnpaused(kind, object, "restart");
  const now = new Date().toISOString().replace(/\.\d+/, "");
  if (spec.template.metadata?.annotations?.[RESTARTED_AT] === now) {
    throw new Error("It was restarted less than a second ago.");
  }
  const result = await mergePatch(objectPath(kind, object),
    { spec: { template: { metadata: { annotations: { [RESTARTED_AT]: now } } } } });
  return withWarnings(`The restart of ${named(kind, object)} has begun.`, result);
}

// A revision is `{number, template, metadata}`. It is stored as a ReplicaSet or as a ControllerRevision.
const fromReplicaSet = ({ metadata, spec: { template } }) => ({
  number: Number(metadata.annotations?.[REVISION] ?? 0),
  template: { ...template, metadata: { ...template.metadata, labels: without(template.metadata.labels, [HASH]) } },
  metadata,
});
const fromControllerRevision = ({ metadata, revision, data }) =>
  ({ number: revision, template: without(data.spec.template, ["$patch"]), metadata });

const isDeployment = (kind) => kind.id === "deployments.apps";

// Returns a workload's revisions, newest first.
export async function revisionsOf(kind, workload, abort) {
  const [id, convert] = isDeployment(kind)
    ? ["replicasets.apps", fromReplicaSet] : ["controllerrevisions.apps", fromControllerRevision];
  const path = listPath(id, workload.metadata.namespace, { labelSelector: selectorOf(workload) });
  return (await readList(path, { abort }))
    .filter((stored) => controllerOf(stored)?.uid === workload.metadata.uid)
    .map(convert)
    .sort((one, other) => other.number - one.number);
}

function annotationsAfterRollback(deployment, revision) {
  const kept = Object.entries(deployment.metadata.annotations ?? {}).filter(([key]) => KEPT_IN_ROLLBACK.includes(key));
  return { ...Object.fromEntries(kept), ...without(revision.metadata.annotations, KEPT_IN_ROLLBACK) };
}

// kubectl rollout undo --to-revision
export async function rollBack(kind, object, number) {
  const current = await readUnpaused(kind, object, "roll back");
  const revision = (await revisionsOf(kind, current)).find((each) => each.number === number);
  if (!revision) throw new Error(`Revision ${number} no longer exists.`);
  if (equal(revision.template, current.spec.template)) {
    return `Nothing was changed, because the template is already that of revision ${number}.`;
  }
  const patch = [{ op: "replace", path: "/spec/template", value: revision.template }];
  if (isDeployment(kind)) {
    patch.push({ op: "add", path: "/metadata/annotations", value: annotationsAfterRollback(current, revision) });
  }
  const result = await jsonPatch(objectPath(kind, object), patch);
  return withWarnings(`The rollback of ${named(kind, object)} to revision ${number} has begun.`, result);
}

// kubectl create job --from=cronjob/NAME
export async function runCronJob(kind, object) {
  const { metadata: { name, namespace, uid }, spec: { jobTemplate } } = await read(objectPath(kind, object));
  const metadata = {
    generateName: `${name.slice(0, LONGEST_JOB_PREFIX)}-manual-`,
    labels: jobTemplate.metadata?.labels,
    annotations: { "cronjob.kubernetes.io/instantiate": "manual", ...jobTemplate.metadata?.annotations },
    ownerReferences: [{ apiVersion: "batch/v1", kind: "CronJob", name, uid, controller: true }],
  };
  const body = { apiVersion: "batch/v1", kind: "Job", metadata, spec: jobTemplate.spec };
  const result = await write(listPath("jobs.batch", namespace), { method: "POST", body });
  return withWarnings(`Job ${fullName(result.object)} was created.`, result);
}

// kubectl cordon, and kubectl uncordon
export async function setCordoned(kind, node, isCordoned) {
  await mergePatch(objectPath(kind, node), { spec: { unschedulable: isCordoned || null } });
  return `${named(kind, node)} is ${isCordoned ? "cordoned" : "no longer cordoned"}.`;
}

async function waitUntilGone(kind, object, { abort, report }) {
  for (;;) {
    const current = await find(objectPath(kind, object), { abort });
    if (current?.metadata.uid !== object.metadata.uid) return;
    const { finalizers } = current.metadata;
    report(`Waiting until ${fullName(object)} is gone.${finalizers
      ? ` It has the finalizers ${finalizers.join(", ")}.` : ""} The deletion goes on if you stop waiting.`);
    await pause(DELETION_POLL_INTERVAL, abort);
  }
}

// kubectl delete. The precondition protects a newer object that has the name of one that the user saw.
export async function remove(kind, objects, progress) {
  const failures = [];
  for (const [index, object] of objects.entries()) {
    if (progress.abort.aborted) throw new Error(`Stopped after ${index} of ${count(objects.length, "object")}.`);
    progress.report(`Deleting ${fullName(object)}…`, index < objects.length - 1 ? "Stop deleting" : undefined);
    const body = { propagationPolicy: "Background", preconditions: { uid: object.metadata.uid } };
    await send(objectPath(kind, object), { method: "DELETE", body }).catch((error) => {
      if (error.code !== NOT_FOUND) failures.push(`${fullName(object)}: ${error.message}`);
    });
  }
  if (failures.length) {
    const summary = `Could not delete ${failures.length} of ${count(objects.length, "object")}.`;
    throw new Error([summary, ...failures].join("\n"));
  }
  const subject = objects.length === 1 ? `${named(kind, objects[0])} is` : `${objects.length} objects are`;
  try {
    for (const object of objects) await waitUntilGone(kind, object, progress);
  } catch (error) {
    throw new Error(
      `${subject} being deleted.${progress.abort.aborted ? "" : ` Could not wait for the end: ${error.message}`}`);
  }
  return `${subject} deleted.`;
}
