// The tab "YAML", which edits one object. The text follows the stored object until the user begins to edit.

import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { ActionButton, useAction } from "shared/action.js";
import { html, Table } from "shared/html.js";
import { pathOf } from "../core/kinds.js";
import { route } from "../core/route.js";
import { hasDraft, useDraft } from "./draft.js";
import { Editor } from "./editor.js";
import { lineOf, parse, toYaml } from "./manifests.js";
import { editable, save } from "./save.js";

const versionOf = (object) => Number(object?.metadata.resourceVersion ?? 0);
const shown = (value) => html`<pre>${value === undefined ? html`<small>not set</small>` : toYaml(value)}</pre>`;

function Conflict({ conflict, choose }) {
  const option = (side, text) => html`
    <div>
      <label class="switch">
        <input type="radio" name=${conflict.path} value=${side} checked=${conflict.side === side}
          onChange=${() => choose(side)} />
        ${text}
      </label>
      ${shown(conflict[side])}
    </div>`;
  return html`
    <fieldset>
      <legend><code>${conflict.path}</code></legend>
      <div><small>Before</small>${shown(conflict.base)}</div>
      ${option("mine", "Keep mine")}
      ${option("theirs", "Take theirs")}
    </fieldset>`;
}

// Shows what a save will store, now that the stored object has changed, and asks about each conflict.
function Review({ review, onChange }) {
  const { conflicts, changes, kept } = review;
  const choose = (chosen) => (side) =>
    onChange({ ...review, conflicts: conflicts.map((each) => (each === chosen ? { ...each, side } : each)) });
  const row = (writer) => ({ path, theirs, mine }) => [html`<code>${path}</code>`, shown(theirs), shown(mine), writer];
  const rows = [...changes.map(row("you")), ...kept.map(row("somebody else"))];
  return html`
    <section class="conflicts" role="alert">
      <h2>Not saved yet, because somebody else has changed the ${conflicts.length ? "same fields" : "object"}</h2>
      <p class="legend">${conflicts.length > 0 && "Choose a value for each field. "}Save again to store this.</p>
      ${conflicts.map((conflict) =>
        html`<${Conflict} key=${conflict.path} conflict=${conflict} choose=${choose(conflict)} />`)}
      ${rows.length > 0 && html`
        <${Table} label="Changes" columns=${["Field", "Before", "Will be stored", "Changed by"]} rows=${rows} />`}
    </section>`;
}

// Returns the action that saves a draft, the result of the last successful save, and the review with its setter.
function useSaving(kind, path, draft) {
  const [saved, setSaved] = useState();
  const [review, setReview] = useState();
  const action = useAction(async () => {
    setSaved(undefined);
    const text = draft.text.peek();
    const result = await save(kind, path, { baseText: draft.base.peek(), text, review });
    setReview(result.review);
    if (result.review) return;
    draft.markSaved(text, toYaml(editable(kind, result.object)));
    setSaved(result);
  });
  return { action, saved, review, setReview };
}

function Status({ isChanged, saved, isOvertaken }) {
  if (isChanged || isOvertaken) {
    return html`
      <span class="busy">
        ${isChanged && "You have unsaved changes. "}
        ${isOvertaken && "The stored object has changed since you began. Discard shows it."}
      </span>`;
  }
  return saved && html`
    <span class="good">${saved.isUnchanged ? "There was nothing to change." : "Saved."}</span>
    ${saved.warnings.map((warning) => html` <span class="busy">Warning: ${warning}</span>`)}`;
}

async function selectField(draft, field) {
  const parsed = field && await parse(draft.text.peek()).catch(() => undefined);  // then the cursor stays
  if (parsed && !draft.hasHistory.peek()) draft.select(lineOf(parsed.objects[0].lines, field));
}

function DraftEditor({ kind, path, object }) {
  const storedText = useMemo(() => object && toYaml(editable(kind, object)), [object]);
  const draft = useDraft(path, () => storedText);
  const { action, saved, review, setReview } = useSaving(kind, path, draft);
  const [areChangesShown, showChanges] = useState(false);
  const [isChanged, base] = [draft.isChanged.value, draft.base.value];
  // Right after a save, the watch may not have delivered the saved version yet.
  const isCurrent = object && versionOf(object) >= versionOf(saved?.object);
  const follows = isCurrent && !action.isRunning;
  const isOvertaken = follows && draft.hasHistory.value && storedText !== base;
  useLayoutEffect(() => { if (follows) draft.follow(storedText); }, [follows, storedText]);
  useEffect(() => draft.showChanges(areChangesShown), [areChangesShown, base]);
  useEffect(() => { selectField(draft, route.peek().query.at); }, []);
  function discard() {
    draft.discard(isCurrent ? storedText : base);
    setReview(undefined);
    action.reset();
  }
  return html`
    <div class="bar">
      <${ActionButton} action=${action} progress="Saving…" class="accent" title="Ctrl+S">Save<//>
      <button type="button" aria-pressed=${areChangesShown} onClick=${() => showChanges(!areChangesShown)}>
        Show my changes
      </button>
      <button type="button" title="Ctrl+Z in the editor brings them back" onClick=${discard}>Discard my changes</button>
      <span id="saving" role="status">
        <${Status} isChanged=${isChanged} saved=${saved} isOvertaken=${isOvertaken} />
      </span>
    </div>
    ${review && html`<${Review} review=${review} onChange=${setReview} />`}
    <${Editor} draft=${draft} action=${action} />`;
}

// `object` is null if it does not exist. An open editor and an unsaved draft then stay.
export function YamlTab({ kind, namespace, name, object }) {
  const path = pathOf(kind, namespace, name);
  return (object || hasDraft(path)) && html`<${DraftEditor} kind=${kind} path=${path} object=${object} />`;
}
