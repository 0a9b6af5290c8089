// Actions that the user starts. An action shows its progress and its error, and runs only once at a time.

import { useSignal } from "@preact/signals";
import { html, Prose } from "./html.js";

// Returns `{run, reset, isRunning, error}`. `run` calls the async function `act`, unless an earlier call is still
// running. `reset` forgets the error.
export function useAction(act) {
  const state = useSignal({ isRunning: false });
  async function run(...values) {
    if (state.peek().isRunning) return;
    state.value = { isRunning: true };
    try {
      await act(...values);
      state.value = { isRunning: false };
    } catch (error) {
      state.value = { isRunning: false, error };
    }
  }
  const reset = () => { state.value = { isRunning: state.peek().isRunning }; };
  return { run, reset, ...state.value };
}

// The button for the result of `useAction`. While the action runs, the button shows the text `progress`.
// It is not `disabled` meanwhile or while it is unavailable, because it would lose the keyboard focus.
// A submit button leaves `run` to its form.
export function ActionButton({ action, progress, type = "button", isAvailable = true, children, ...attributes }) {
  function onClick(event) {
    // An action can end before the second click of a double click, which would then repeat it.
    if (event.detail > 1 || !isAvailable) event.preventDefault();
    else if (type === "button") action.run();
  }
  return html`
    <button type=${type} onClick=${onClick} aria-disabled=${action.isRunning || !isAvailable}
      aria-busy=${action.isRunning} ...${attributes}>
      ${action.isRunning && progress ? progress : children}
    </button>`;
}

export const ActionError = ({ action: { error } }) =>
  error && html`<p class="problem" role="alert"><${Prose} text=${error.message} /></p>`;

// A held Enter key would press whichever button gets the focus next, again and again.
addEventListener("keydown", (event) => {
  if (event.repeat && event.key === "Enter" && event.target.closest("button, input")) event.preventDefault();
});
