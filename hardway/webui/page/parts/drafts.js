// Edits that are not saved. They wait while the user looks at other views, and the browser asks before it drops them.

const waiting = new Map();
let unsaved = () => undefined;  // of the editor that is shown

// Returns the draft that waited under `key`. `now` gives the editor's draft, or nothing if it has no changes.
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
