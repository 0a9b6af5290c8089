// Actions on objects: scale, restart, roll back, run, cordon, drain, delete. Each asks for confirmation, and shows any API error verbatim.

import { merge, read, send } from "../core/api.js";
import { button, element, say } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";

const RESTARTED = "kubectl.kubernetes.io/restartedAt";
const REVISION = "deployment.kubernetes.io/revision";
const RESTARTABLE = new Set(["deployments.apps", "statefulsets.apps", "daemonsets.apps"]);

// Opens a confirmation dialog. When the user confirms, `act` is called with its form. The dialog stays open if `act` fails.
export function ask(title, content, word, act, tone = "") {
  return new Promise((resolve) => {
    const problem = element("p", { class: "problem", role: "alert" });
    const agree = element("button", { class: tone || "accent", value: "yes" }, word);
    const form = element("form", { method: "dialog" }, element("h2", {}, title), ...content, problem,
      element("div", { class: "bar" }, agree, button("Cancel", () => dialogue.close())));
    const dialogue = element("dialog", { "aria-label": title, onclose: () => { dialogue.remove(); resolve(dialogue.returnValue === "done"); } }, form);
    form.addEventListener("submit", async (event) => {
      event.preventDefault();
      agree.disabled = true;
      try {
        await act(form);
        dialogue.close("done");
      } catch (error) {
        problem.textContent = error.message;
        agree.disabled = false;
      }
    });
    document.body.append(dialogue);
    dialogue.showModal();
  });
}

const whole = ({ namespace, name }) => (namespace ? `${namespace}/${name}` : name);
const place = (kind, { metadata }, part) => pathOf(kind, metadata.namespace, metadata.name, part);

async function remove(kind, object) {
  const body = JSON.stringify({ propagationPolicy: "Background", preconditions: { uid: object.metadata.uid } });
  try {
    await send(place(kind, object), { method: "DELETE", body });
  } catch (error) {
    if (error.code !== 404) throw error;  // 404 means that it is already gone
  }
}

export async function removeAll(kind, objects) {
  const names = objects.map((object) => element("li", {}, whole(object.metadata)));
  const title = objects.length === 1 ? `Delete ${kind.kind} ${whole(objects[0].metadata)}?` : `Delete ${objects.length} objects?`;
  const content = [element("p", {}, "Objects that belong to it are deleted too."), objects.length > 1 && element("ul", { class: "plain" }, names)];
  const done = await ask(title, content, "Delete", () => Promise.all(objects.map((object) => remove(kind, object))), "danger");
  if (done) say(objects.length === 1 ? `${kind.kind} ${whole(objects[0].metadata)} is being deleted.` : `${objects.length} objects are being deleted.`);
  return done;
}

async function scale(kind, object) {
  const path = place(kind, object, "scale");
  const { spec, status } = await read(path);
  const count = element("input", { name: "replicas", type: "number", min: 0, value: spec.replicas ?? 0, required: true, autofocus: true });
  await ask(`Scale ${whole(object.metadata)}`, [element("label", {}, `Replicas (now ${status?.replicas ?? 0})`, count)], "Scale",
    () => merge(path, { spec: { replicas: Number(count.value) } }));
}

const restart = (kind, object) => ask(`Restart ${whole(object.metadata)}?`, [element("p", {}, "Its pods are replaced, as its update strategy says.")], "Restart",
  () => merge(place(kind, object), { spec: { template: { metadata: { annotations: { [RESTARTED]: new Date().toISOString() } } } } }));

const revisionOf = (object) => Number(object.metadata.annotations?.[REVISION] ?? 0);

async function rollBack(kind, object) {
  const { items } = await read(pathOf(byId("replicasets.apps"), object.metadata.namespace));
  const earlier = items.filter((each) => each.metadata.ownerReferences?.some(({ uid }) => uid === object.metadata.uid) && revisionOf(each) < revisionOf(object))
    .sort((one, other) => revisionOf(other) - revisionOf(one));
  if (!earlier.length) throw new Error(`${whole(object.metadata)} has no earlier revision.`);
  const choice = element("select", {}, earlier.map((each) =>
    element("option", {}, `${revisionOf(each)}: ${each.spec.template.spec.containers.map(({ image }) => image).join(", ")}`)));
  await ask(`Roll back ${whole(object.metadata)}`, [element("label", {}, "To revision", choice)], "Roll back", () => {
    const { template } = earlier[choice.selectedIndex].spec;
    delete template.metadata.labels["pod-template-hash"];
    const body = JSON.stringify([{ op: "replace", path: "/spec/template", value: template }]);
    return send(place(kind, object), { method: "PATCH", body, type: "application/json-patch+json" });
  });
}

const runNow = (kind, { metadata: { name, namespace, uid }, spec }) => ask(`Run ${namespace}/${name} now?`, [element("p", {}, "This makes one Job.")], "Run", async () => {
  const { metadata = {}, spec: job } = spec.jobTemplate;
  const own = { generateName: `${name.slice(0, 50)}-manual-`, labels: metadata.labels,
    annotations: { ...metadata.annotations, "cronjob.kubernetes.io/instantiate": "manual" },
    ownerReferences: [{ apiVersion: "batch/v1", kind: "CronJob", name, uid, controller: true }] };
  const body = JSON.stringify({ apiVersion: "batch/v1", kind: "Job", metadata: own, spec: job });
  say(`Job ${(await read(pathOf(byId("jobs.batch"), namespace), { method: "POST", body })).metadata.name} was made.`, "good");
});

function cordon(kind, object) {
  const [word, effect] = object.spec.unschedulable ? ["Uncordon", "It gets new pods again."] : ["Cordon", "It gets no new pods. Its pods stay."];
  return ask(`${word} ${object.metadata.name}?`, [element("p", {}, effect)], word,
    () => merge(place(kind, object), { spec: { unschedulable: object.spec.unschedulable ? null : true } }));
}

// Returns the pods that a drain evicts. DaemonSet pods and static pods stay on their node.
async function evictable(node) {
  const { items } = await read(`${pathOf(byId("pods"))}?${new URLSearchParams({ fieldSelector: `spec.nodeName=${node.metadata.name}` })}`);
  return items.filter(({ metadata }) => !metadata.deletionTimestamp && !metadata.annotations?.["kubernetes.io/config.mirror"]
    && !metadata.ownerReferences?.some((owner) => owner.kind === "DaemonSet"));
}

// Returns the API's error message, or "" on success.
function evict({ metadata: { name, namespace } }) {
  const body = JSON.stringify({ apiVersion: "policy/v1", kind: "Eviction", metadata: { name, namespace } });
  return send(pathOf(byId("pods"), namespace, name, "eviction"), { method: "POST", body })
    .then(() => "", (error) => (error.code === 404 ? "" : `${namespace}/${name}: ${error.message}`));
}

async function drain(kind, object) {
  const loss = ({ metadata, spec }) => (!metadata.ownerReferences?.some((owner) => owner.controller) ? "nothing makes it again"
    : spec.volumes?.some((volume) => volume.emptyDir) && "its emptyDir is lost");
  const names = (await evictable(object)).map((pod) => element("li", {}, whole(pod.metadata), " ", element("span", { class: "bad" }, loss(pod))));
  const content = [element("p", {}, "The node is cordoned, and its pods are evicted as their disruption budgets allow."), element("ul", { class: "plain" }, names)];
  await ask(`Drain ${object.metadata.name}?`, content, "Drain", async () => {
    await merge(place(kind, object), { spec: { unschedulable: true } });
    const refusals = (await Promise.all((await evictable(object)).map(evict))).filter(Boolean);
    if (refusals.length) throw new Error(`These pods stay; Drain tries again.\n${refusals.join("\n")}`);
  }, "danger");
}

// Creates the buttons for the actions that this kind supports. `latest` returns the current object.
export function actionsFor(kind, latest) {
  const guarded = (act) => async () => {
    try {
      await act(kind, latest());
    } catch (error) {
      say(error.message, "bad");
    }
  };
  return [
    kind.parts.has("scale") && button("Scale", guarded(scale)),
    RESTARTABLE.has(kind.id) && button("Restart", guarded(restart)),
    kind.id === "deployments.apps" && button("Roll back", guarded(rollBack)),
    kind.id === "cronjobs.batch" && button("Run now", guarded(runNow)),
    kind.id === "nodes" && button(latest().spec.unschedulable ? "Uncordon" : "Cordon", guarded(cordon)),
    kind.id === "nodes" && button("Drain", guarded(drain)),
    kind.verbs.has("delete") && button("Delete", guarded((_, found) => removeAll(kind, [found])), { class: "danger" }),
  ].filter(Boolean);
}
