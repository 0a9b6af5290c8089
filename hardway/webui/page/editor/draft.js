// A draft is the text of an editor with its undo history. An unsaved draft stays while the user visits other views.
//
// The *base* is the text that the user's changes are measured against. It is part of the editor's state, so an undo
// always restores a text together with its base.

import {
  defaultKeymap, history, historyKeymap, invertedEffects, isolateHistory, redoDepth, undoDepth,
} from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, syntaxHighlighting } from "@codemirror/language";
import { lintGutter, setDiagnostics } from "@codemirror/lint";
import { presentableDiff, unifiedMergeView } from "@codemirror/merge";
import { Compartment, EditorState, StateEffect, StateField, Transaction } from "@codemirror/state";
import { keymap, lineNumbers } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { computed, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { commonExtensions } from "./look.js";

const BEFORE_VALUE = /^[\s-]*(?:\S+:\s+(?=\S))?/;
const NOT_UNDOABLE = Transaction.addToHistory.of(false);
const [comparison, undoing] = [new Compartment(), new Compartment()];
const setBase = StateEffect.define();
const newBaseIn = (transaction) => transaction.effects.findLast((effect) => effect.is(setBase));
const baseField = StateField.define({
  create: (state) => state.doc.toString(),
  update: (base, transaction) => newBaseIn(transaction)?.value ?? base,
});
// Tab is left to the browser, so that the keyboard can leave the editor.
const EXTENSIONS = [
  commonExtensions("YAML"), lineNumbers(), lintGutter(), undoing.of(history()), bracketMatching(), comparison.of([]),
  yaml(), syntaxHighlighting(classHighlighter), keymap.of([...defaultKeymap, ...historyKeymap]), baseField,
  invertedEffects.of((change) => (newBaseIn(change) ? [setBase.of(change.startState.field(baseField))] : [])),
];

class Draft {
  view;  // the EditorView, while the draft is on the screen
  created = signal([]);  // the objects that Create has made from this text

  constructor(text) {
    this.state = signal(EditorState.create({ doc: text, extensions: EXTENSIONS }));
    const doc = computed(() => this.state.value.doc);
    this.text = computed(() => doc.value.toString());
    this.base = computed(() => this.state.value.field(baseField));
    this.isChanged = computed(() => this.text.value !== this.base.value);
    this.hasHistory = computed(() => undoDepth(this.state.value) + redoDepth(this.state.value) > 0);
  }

  apply(transactions) {
    this.view?.update(transactions);
    this.state.value = transactions.at(-1).state;
  }

  dispatch(...specs) {
    this.apply([this.state.peek().update(...specs)]);
  }

  // Changes only the parts that differ, so that the cursor stays where it is.
  #load(text, annotations) {
    if (text === this.text.peek() && text === this.base.peek()) return;
    const changes = presentableDiff(this.text.peek(), text, { timeout: 200 })
      .map(({ fromA, toA, fromB, toB }) => ({ from: fromA, to: toA, insert: text.slice(fromB, toB) }));
    this.dispatch({ changes, effects: setBase.of(text), annotations });
  }

  // Shows a newer stored version, unless the user has begun to edit.
  follow(text) {
    if (!this.hasHistory.peek()) this.#load(text, NOT_UNDOABLE);
  }

  // One undo brings the user's changes back.
  discard(storedText) {
    this.#load(storedText, isolateHistory.of("full"));
  }

  // Begins a new edit of the stored text. If the user has typed since `text` was sent, that edit goes on instead.
  markSaved(text, storedText) {
    this.dispatch({ effects: setBase.of(text), annotations: NOT_UNDOABLE });
    if (this.isChanged.peek()) return;
    for (const extension of [[], history()]) this.dispatch({ effects: undoing.reconfigure(extension) });
    this.follow(storedText);
  }

  showChanges(isShown) {
    const extension = isShown ? unifiedMergeView({ original: this.base.peek(), mergeControls: false }) : [];
    this.dispatch({ effects: comparison.reconfigure([]) });  // the merge view reads `original` only when it is added
    this.dispatch({ effects: comparison.reconfigure(extension) });
  }

  // Returns the range of the value in a line, or of its key if it has none. The text may have become shorter.
  #rangeIn(number) {
    const { doc } = this.state.peek();
    const { from, to, text } = doc.line(Math.max(1, Math.min(number, doc.lines)));
    return { from: from + BEFORE_VALUE.exec(text)[0].length, to };
  }

  mark(places) {
    const diagnostics = places.map(({ line, message }) => ({ ...this.#rangeIn(line), message, severity: "error" }));
    this.dispatch(setDiagnostics(this.state.peek(), diagnostics));
  }

  select(line) {
    const { from, to } = this.#rangeIn(line);
    this.dispatch({ selection: { anchor: from, head: to }, scrollIntoView: true });
    this.view?.focus();
  }
}

const drafts = new Map();

// Returns the unsaved draft with this key, or else a new one with the text that `initialText()` returns.
export function useDraft(key, initialText) {
  const draft = useMemo(() => drafts.get(key) ?? new Draft(initialText()), [key]);
  useEffect(() => {
    drafts.set(key, draft);
    return () => draft.isChanged.peek() || drafts.delete(key);
  }, [draft]);
  return draft;
}

export const hasDraft = (key) => drafts.has(key);

addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some((draft) => draft.isChanged.peek())) event.preventDefault();
});
