// Creates an xterm.js terminal that works under the page's content security policy, and copies and pastes as usual.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { nonce } from "shared/html.js";

export const SCROLLBACK = 5000;
const THEME = { background: "#12161d", foreground: "#e6eaf0", cursor: "#8fb4ff" };

const styleSheet = Object.assign(document.createElement("link"),
  { rel: "stylesheet", href: import.meta.resolve("@xterm/xterm/css") });
await new Promise((resolve, reject) => {
  Object.assign(styleSheet,
    { onload: resolve, onerror: () => reject(new Error("Its style sheet could not be loaded.")) });
  document.head.append(styleSheet);
});

// The policy allows neither style elements without the nonce nor the attribute `style`, but it allows the property.
// xterm.js has no option for that, so the elements that it creates are made to comply.
function setAttributeOrStyle(name, value) {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}

document.createElement = (tag) => {
  const element = Document.prototype.createElement.call(document, tag);
  if (tag === "style") element.nonce = nonce;
  if (tag === "span") element.setAttribute = setAttributeOrStyle;
  return element;
};

// Returns the terminal, which fills `parent`, and a function that removes it. `leave` is called for the key F6.
export function openTerminal(parent, leave) {
  const terminal = new Terminal({
    scrollback: SCROLLBACK, theme: THEME, minimumContrastRatio: 4.5,
    fontFamily: "ui-monospace, monospace", fontSize: 13,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(parent);
  // The browser handles the keys for which this returns false.
  terminal.attachCustomKeyEventHandler((event) => {
    const withControl = (letter) => event.ctrlKey && !event.altKey && event.key.toLowerCase() === letter;
    if (event.key === "F6" && event.type === "keydown") {
      event.preventDefault();
      leave();
    }
    const isCopy = withControl("c") && terminal.hasSelection();
    if (isCopy) setTimeout(() => terminal.clearSelection());  // so that the next Ctrl-C interrupts
    return !(event.key === "F6" || isCopy || withControl("v"));
  });
  fit.fit();
  const resizing = new ResizeObserver(() => parent.checkVisibility() && fit.fit());
  resizing.observe(parent);
  return { terminal, close: () => { resizing.disconnect(); terminal.dispose(); } };
}
