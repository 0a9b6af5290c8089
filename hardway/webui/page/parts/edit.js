// Edits one object as YAML. A concurrent change by someone else is merged, or shown to the user if it touches the same lines.

import { send, warnings } from "../core/api.js";
import { button, element, say } from "../core/dom.js";
import { pathOf } from "../core/kinds.js";
import { changes, merged } from "../core/merge.js";
import { fields, withVersion, without } from "../core/text.js";
import { draftOf } from "./drafts.js";
import { Editor } from "./editor.js";

const YAML = "application/yaml";
const CONFLICT = 409;
const TRIES = 5;
// Users do not edit these fields. Hiding them keeps the cluster's status updates from causing conflicts.
const HIDDEN = ["metadata.managedFields", "metadata.resourceVersion", "metadata.generation", "metadata.creationTimestamp", "metadata.uid"];

export function differences(one, other) {
  const lines = changes(one, other).flatMap(({ from, old, lines: made }) => [
    element("span", { class: "place" }, `line ${from + 1}\n`),
    ...old.map((line) => element("del", {}, `- ${line}\n`)),
    ...made.map((line) => element("ins", {}, `+ ${line}\n`)),
  ]);
  return element("pre", { class: "difference" }, lines.length ? lines : "no difference");
}

class Edit {
  constructor(kind, metadata) {
    this.kind = kind;
    this.path = pathOf(kind, metadata.namespace, metadata.name);
    // For kinds with a `status` subresource, the cluster owns the status, and the API server ignores it in an update.
    this.hidden = kind.parts.has("status") ? [...HIDDEN, "status"] : HIDDEN;
    this.editor = new Editor("", "Save", (text) => this.save(text));
    this.beside = element("div");
  }

  async latest() {
    const text = await (await send(this.path, { accept: YAML })).text();
    const version = fields(text).find((field) => field.path === "metadata.resourceVersion")?.value;
    return { text: without(text, this.hidden), version };
  }

  async load() {
    this.base = (await this.latest()).text;
    this.editor.text = this.base;
    this.beside.replaceChildren();
  }

  // Saves the text against the latest resourceVersion. `over` means that the user has already seen the conflicting change.
  async save(text, over = false) {
    this.beside.replaceChildren();
    for (let tries = TRIES; ; tries -= 1) {
      const latest = await this.latest();
      const whole = over ? text : merged(this.base, text, latest.text);
      if (whole === undefined) return this.conflict(text, latest.text);
      try {
        return await this.put(withVersion(whole, latest.version));
      } catch (error) {
        if (error.code !== CONFLICT || tries === 1) throw error;
      }
    }
  }

  async put(body) {
    const response = await send(`${this.path}?fieldManager=hardway-ui&fieldValidation=Strict`, { method: "PUT", body, type: YAML });
    const said = warnings(response);
    await this.load();
    say(["Saved.", ...said].join(" "), said.length ? "busy" : "good");
  }

  conflict(text, theirs) {
    const over = () => this.editor.refusing(() => this.save(text, true));
    this.beside.replaceChildren(element("section", { role: "alert" }, element("h3", {}, "Somebody else has changed the same lines"),
      differences(this.base, theirs), element("div", { class: "bar" }, button("Save mine anyway", over, { class: "danger" }), button("Take theirs", () => this.load()))));
  }

  compare() {
    this.beside.replaceChildren(element("section", {}, element("h3", {}, "Your changes"), differences(this.base, this.editor.text)));
  }
}

// `at` is the path of the field in which the cursor starts.
export async function edit(box, kind, metadata, signal, at = "") {
  const made = new Edit(kind, metadata);
  await made.load();
  const draft = draftOf(metadata.uid, signal, () => made.editor.text !== made.base && { base: made.base, text: made.editor.text });
  if (draft) {
    [made.base, made.editor.text] = [draft.base, draft.text];
    say("Your changes are still here. They are not saved yet.", "busy");
  }
  box.append(element("div", { class: "bar" }, made.editor.saving, button("Show my changes", () => made.compare()), button("Discard them", () => made.load())),
    made.beside, made.editor.element);
  if (at) made.editor.selectField(at);
}
