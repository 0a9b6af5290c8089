// The CodeMirror extensions that the editor and the log have in common. The colours are in style.css.

import { openSearchPanel, search, searchKeymap } from "@codemirror/search";
import { drawSelection, EditorView, highlightSpecialChars, keymap } from "@codemirror/view";
import { nonce } from "shared/html.js";

export const commonExtensions = (label) => [
  EditorView.cspNonce.of(nonce),
  EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
  highlightSpecialChars(),
  drawSelection(),
  search({ top: true }),
  keymap.of(searchKeymap),
];

// Only the visible lines are in the document, so the browser's own search would miss the others.
addEventListener("keydown", (event) => {
  if (!(event.ctrlKey || event.metaKey) || event.key !== "f" || event.defaultPrevented) return;
  const element = [...document.querySelectorAll(".cm-editor")].find((each) => each.checkVisibility());
  if (element && openSearchPanel(EditorView.findFromDOM(element))) event.preventDefault();
});
