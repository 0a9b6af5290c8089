// The dialog in which the user confirms an action and follows its progress. At most one is open.

import { signal } from "@preact/signals";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ActionButton, ActionError, useAction } from "shared/action.js";
import { html } from "shared/html.js";
import { announce } from "../parts/basics.js";

const opened = signal();

// Opens a component that renders a `Dialog`. It keeps these properties, even if the object is deleted meanwhile.
export function openDialog(Component, properties) {
  opened.value ??= { Component, properties };
}

export function closeDialog() {
  opened.value = undefined;
}

export const OpenDialog = () => opened.value && html`<${opened.value.Component} ...${opened.value.properties} />`;

// The second click of the double click that opened a dialog must not press the button that has appeared under it.
function ignoreSecondClick(event) {
  if (event.detail < 2) return;
  event.preventDefault();
  event.stopPropagation();
}

// Returns the action and its progress. If the user has closed the dialog, the page announces how far the action got.
function useDialogAction(act, abort) {
  const [progress, setProgress] = useState();
  const report = (text, stop) => setProgress({ text, stop });
  const action = useAction(async () => {
    try {
      announce(await act({ abort, report }));
      if (!abort.aborted) closeDialog();
    } catch (error) {
      if (!abort.aborted) throw error;
      announce(error.message, "busy");
    } finally {
      setProgress(undefined);
    }
  });
  return { action, progress };
}

// `act({abort, report})` performs the action, and returns a message about its result. It may call `report` with its
// progress, and with a label for the button that closes the dialog, if that stops more than the waiting.
// `abort` fires when the user closes the dialog. If the action fails, the dialog stays open.
export function Dialog({ title, verb, act, isDangerous, isReady = true, children }) {
  const element = useRef();
  const closing = useMemo(() => new AbortController(), []);
  const { action, progress } = useDialogAction(act, closing.signal);
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog.showModal();
    return () => {
      closing.abort();
      dialog.close();  // which returns the focus to the button that opened it
    };
  }, []);
  function submit(event) {
    event.preventDefault();
    if (isReady) action.run();
  }
  return html`
    <dialog ref=${element} aria-label=${title} onClose=${closeDialog} onClickCapture=${ignoreSecondClick}>
      <form onSubmit=${submit}>
        <h2>${title}</h2>
        ${children}
        <div id="progress" role="status">${progress?.text}</div>
        <${ActionError} action=${action} />
        <div class="bar">
          <${ActionButton} type="submit" action=${action} disabled=${!isReady}
            class=${isDangerous ? "danger" : "accent"}>${verb}<//>
          <button type="button" autofocus=${isDangerous} onClick=${closeDialog}>
            ${action.isRunning ? progress?.stop ?? "Stop waiting" : "Cancel"}
          </button>
        </div>
      </form>
    </dialog>`;
}
