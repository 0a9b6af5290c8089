// Creates objects from a manifest with any number of documents.

import { send, warnings } from "../core/api.js";
import { at, element } from "../core/dom.js";
import { byId, byKind, discover, pathOf } from "../core/kinds.js";
import { toObject } from "../core/route.js";
import { documents } from "../core/text.js";
import { draftOf } from "../parts/drafts.js";
import { Editor } from "../parts/editor.js";

const FIRST = `apiVersion: apps/v1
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

function template(kind) {
  if (!kind || kind.id === "deployments.apps") return FIRST;
  const version = kind.group ? `${kind.group}/${kind.version}` : kind.version;
  return `apiVersion: ${version}\nkind: ${kind.kind}\nmetadata:\n  name: \n`;
}

async function make(document, namespace) {
  if (!byKind(document.apiVersion, document.kind)) await discover();  // the kind may have been added recently
  const kind = byKind(document.apiVersion, document.kind);
  if (!kind) throw new Error(`The API has no kind ${document.kind || "(none given)"} in ${document.apiVersion || "(no apiVersion)"}.`);
  const version = document.apiVersion.split("/").at(-1);
  const path = pathOf({ ...kind, version }, document.namespace || namespace || "default");
  const response = await send(`${path}?fieldManager=hardway-ui&fieldValidation=Strict`, { method: "POST", body: document.text, type: "application/yaml" });
  return { kind, object: await response.json(), said: warnings(response) };
}

export async function create(box, route, signal) {
  document.title = "Create · Hardway";
  const made = element("ul", { class: "plain", "aria-live": "polite" });
  const done = new Set();  // the documents that were created before another one was rejected
  const wanted = route.query.get("kind");
  let settled = template(byId(wanted));  // a text that can be discarded without asking
  const editor = new Editor(settled, "Create", async (text) => {
    for (const next of documents(text).filter((each) => !done.has(each.text))) {
      try {
        const { kind, object, said } = await make(next, at("namespace").value);
        made.append(element("li", {}, "Created ", element("a", { href: toObject(kind, object) }, `${kind.kind} ${object.metadata.name}`),
          said.map((words) => element("p", { class: "busy" }, words))));
      } catch (error) {
        return editor.refused(error, next.line, next.text);
      }
      done.add(next.text);
    }
    settled = text;
    return done.clear();
  });
  editor.text = draftOf(`new ${wanted}`, signal, () => editor.text !== settled && editor.text) ?? settled;
  box.append(element("div", { class: "bar" }, element("h2", {}, "Create objects"), editor.saving), made, editor.element);
  editor.area.focus();
}
