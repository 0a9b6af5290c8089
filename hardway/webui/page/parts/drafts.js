// Keeps unsaved edits while the user visits other views. The browser asks for confirmation before discarding them.

const waiting = new Map();
let unsaved = () => undefined;  // returns the visible editor's draft

// Returns the draft stored under `key`. `now` returns the editor's current draft, or nothing if it has no changes.
export function draftOf(key, signal, now) {
  const found = waiting.get(key);
  if (signal.aborted) return undefined;
  waiting.delete(key);
  unsaved = now;
  signal.addEventListener("abort", () => {
    if (now()) waiting.set(key, now());
    unsaved = () => undefined;
  }, { once: true });
  return found;
}

addEventListener("beforeunload", (event) => {
  if (waiting.size || unsaved()) event.preventDefault();
});
