// The view "Create", which creates the objects of a manifest as `kubectl create -f` does.

import { useEffect } from "preact/hooks";
import { ActionButton, useAction } from "shared/action.js";
import { html } from "shared/html.js";
import { find, write } from "../core/api.js";
import { equal, without } from "../core/json.js";
import { byId, byKind, discover, objectPath, pathOf } from "../core/kinds.js";
import { namespace, route } from "../core/route.js";
import { ObjectLink, useTitle } from "../parts/basics.js";
import { useDraft } from "./draft.js";
import { Editor } from "./editor.js";
import { lineOf, locate, ManifestError, parse } from "./manifests.js";

const EXAMPLE = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 1
  selector:
    matchLabels:
      app: web
  template:
    metadata:
      labels:
        app: web
    spec:
      containers:
      - name: web
        image: busybox:1.35
        args: [httpd, -f, -p, "8080"]
`;

function templateFor(kind) {
  if (!kind || kind.id === "deployments.apps") return EXAMPLE;
  return `apiVersion: ${kind.apiVersion}\nkind: ${kind.kind}\nmetadata:\n  name: \n`;
}

async function kindOf({ value: { apiVersion, kind }, lines }) {
  const refusal = (message) =>
    new ManifestError("An object was not created.", [{ line: lineOf(lines, "kind"), message }]);
  if (typeof apiVersion !== "string" || !kind) throw refusal("Each object needs an apiVersion and a kind.");
  if (!byKind(apiVersion, kind)) await discover();  // its definition may be new
  if (!byKind(apiVersion, kind)) throw refusal(`The API has no kind ${kind} in ${apiVersion}.`);
  return { ...byKind(apiVersion, kind), apiVersion };
}

async function create(manifest, place) {
  const kind = await kindOf(manifest);
  const { value, lines } = manifest;
  // As kubectl does, so that the output of `kubectl get` can be created again.
  const body = { ...value, metadata: without(value.metadata, ["resourceVersion"]) };
  try {
    return { value, place, kind, ...await write(pathOf(kind, place), { method: "POST", body }) };
  } catch (error) {
    const subject = `${kind.kind} ${body.metadata.name ?? body.metadata.generateName ?? "without a name"}`;
    throw locate(error, lines,
      error.code < 500 ? `${subject} was not created.` : `Creating ${subject} was not confirmed.`);
  }
}

// An object that the user may not read counts as present.
const isGone = ({ kind, object }) => find(objectPath(kind, object)).then((found) => !found, () => false);

// Like kubectl, this continues after an error. The signal `created` lists the objects of earlier attempts.
// They are skipped, so that the user can correct the others and try again.
async function createAll(text, defaultNamespace, created) {
  const { objects } = await parse(text).catch((error) => { throw locate(error, [1], "Nothing was created."); });
  if (!objects.length) throw new Error("The text contains no objects.");
  const placeOf = ({ value }) => value.metadata?.namespace || defaultNamespace;
  const isFrom = (manifest) => ({ value, place }) => place === placeOf(manifest) && equal(value, manifest.value);
  if (!objects.some((manifest) => created.value.some(isFrom(manifest)))) created.value = [];  // it is another text
  const [before, unmatched, errors] = [created.value, new Set(created.value), []];
  for (const manifest of objects) {
    const earlier = [...unmatched].find(isFrom(manifest));
    if (unmatched.delete(earlier) && !await isGone(earlier)) continue;
    try {
      const result = await create(manifest, placeOf(manifest));
      created.value = [...created.value.filter((each) => each !== earlier), result];
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length) throw new AggregateError(errors);
  if (created.value === before) throw new Error("All objects of this text have already been created.");
}

export function Create() {
  useTitle("Create");
  const wanted = route.value.query.kind;
  const draft = useDraft(`new ${wanted}`, () => templateFor(byId(wanted)));
  const defaultNamespace = namespace.value || "default";
  const action = useAction(async () => {
    const text = draft.text.peek();
    await createAll(text, defaultNamespace, draft.created);
    draft.markSaved(text, text);
  });
  useEffect(() => draft.view?.focus(), [draft]);
  const item = ({ kind, object, warnings }) => html`
    <li>
      Created <${ObjectLink} kind=${kind} object=${object}>${kind.kind} ${object.metadata.name}<//>
      ${warnings.map((warning) => html` <span class="busy">Warning: ${warning}</span>`)}
    </li>`;
  return html`
    <div class="bar">
      <h2>Create objects</h2>
      <${ActionButton} action=${action} progress="Creating…" class="accent" title="Ctrl+S">Create<//>
    </div>
    <p class="legend">Objects that name no namespace are created in <strong>${defaultNamespace}</strong>.</p>
    <ul id="created" class="plain" aria-live="polite">${draft.created.value.map(item)}</ul>
    <${Editor} draft=${draft} action=${action} />`;
}
