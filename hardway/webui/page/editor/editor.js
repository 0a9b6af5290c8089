// The editor for a draft, and the list of problems that links each error to its line.

import { EditorView } from "@codemirror/view";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { html, Prose } from "shared/html.js";

function Problem({ draft, error }) {
  const item = ({ line, message }) => html`
    <li><button type="button" class="link" onClick=${() => draft.select(line)}>
      Line ${line || 1}: <${Prose} text=${message} />
    </button></li>`;
  return html`
    <div class="problems" role="alert">
      <p class="problem"><${Prose} text=${error.message} /></p>
      <ul class="plain">${error.places?.map(item)}</ul>
    </div>`;
}

// `action` saves the draft. Its error may be an AggregateError.
export function Editor({ draft, action }) {
  const parent = useRef();
  const errors = action.error ? action.error.errors ?? [action.error] : [];
  useLayoutEffect(() => {
    const dispatchTransactions = (transactions) => draft.apply(transactions);
    draft.view = new EditorView({ state: draft.state.peek(), parent: parent.current, dispatchTransactions });
    return () => {
      draft.view.destroy();
      draft.view = undefined;
    };
  }, [draft]);
  useEffect(() => draft.mark(errors.flatMap((error) => error.places ?? [])), [action.error]);
  function saveOnCtrlS(event) {
    if (!(event.ctrlKey || event.metaKey) || event.key !== "s") return;
    event.preventDefault();
    if (!event.repeat) action.run();  // holding the keys must not confirm what the first save shows
  }
  return html`
    <div>${errors.map((error) => html`<${Problem} draft=${draft} error=${error} />`)}</div>
    <div class="editor" ref=${parent} onKeyDown=${saveOnCtrlS} />`;
}
