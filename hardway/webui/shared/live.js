// Values that are kept up to date from a server, and the five ways in which they can be unavailable.
//
// A live value is `{value, error}`. It is loading while it has neither, and outdated while it has both.

import { useEffect, useMemo, useState } from "preact/hooks";
import { html, Prose } from "./html.js";
import { pause } from "./time.js";

const SHORTEST_WAIT = 500;
const LONGEST_WAIT = 5000;
const LOADING = Object.freeze({});

export const isForbidden = (error) => error?.code === 403;

// Calls `source(publish, abort)` again and again until the AbortSignal `abort` fires, and passes each new state
// to `show`. A source publishes one or more values, and then returns or throws. Failures are retried with a back-off.
export async function keepLive(source, show, abort) {
  let value;
  let wait = SHORTEST_WAIT;
  while (!abort?.aborted) {
    let isRunning = true;
    const publish = (latest) => {
      if (!isRunning || abort?.aborted) return;
      value = latest;
      show({ value });
    };
    try {
      await source(publish, abort);
      wait = SHORTEST_WAIT;
    } catch (error) {
      if (!abort?.aborted) show({ value, error });
      wait = Math.min(2 * wait, LONGEST_WAIT);
    }
    isRunning = false;
    await pause(wait, abort).catch(() => {});
  }
}

// Returns the live value of a source. It starts again, as loading, when one of `inputs` changes.
// Without a source, it stays in the state "loading".
export function useLive(source, inputs) {
  const run = useMemo(() => ({ state: LOADING }), inputs);
  const [, render] = useState();
  useEffect(() => {
    const stop = new AbortController();
    if (source) keepLive(source, (state) => { run.state = state; render(state); }, stop.signal);
    return () => stop.abort();
  }, [run]);
  return run.state;
}

// Returns a source that calls `read(abort)` periodically.
export const polling = (read, milliseconds) => async (publish, abort) => {
  publish(await read(abort));
  await pause(milliseconds, abort);
};

// Shows the state of a live value. `children` is a function that renders the value, and `what` names it in
// messages, as in "the events". If the value is an empty list and there is a text `empty`, that is shown instead.
export function Loaded({ live: { value, error }, what, empty, children }) {
  if (isForbidden(error)) {
    return html`<${Notice} state="forbidden" title="You are not allowed to see ${what}." error=${error} />`;
  }
  if (value === undefined) {
    return error
      ? html`<${Notice} state="failed" title="Could not load ${what}. Trying again…" error=${error} />`
      : html`<p class="notice loading" role="status">Loading ${what}…</p>`;
  }
  return html`
    ${error && html`
      <${Notice} state="outdated" title="Outdated: could not update ${what}. Trying again…" error=${error} />`}
    <div class=${error ? "stale" : undefined}>
      ${empty && value.length === 0 ? html`<p class="notice empty">${empty}</p>` : children(value)}
    </div>`;
}

export const Notice = ({ state, title, error }) =>
  html`<p class="notice ${state}" role="alert"><strong>${title}</strong> <${Prose} text=${error?.message ?? ""} /></p>`;
