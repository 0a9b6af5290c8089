// The tab "Terminal", which runs a command in a container. Closing it ends the command (terminals.py).

import { useEffect, useRef, useState } from "preact/hooks";
import { html, Prose } from "shared/html.js";
import { isForbidden } from "shared/live.js";
import { split } from "shlex";
import { send, socketUrl } from "../core/api.js";
import { objectPath } from "../core/kinds.js";
import { containerStatuses } from "../core/pods.js";
import { openTerminal, SCROLLBACK } from "./xterm.js";

const DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container";
const SHELL = "sh";
const MOST_ROWS = 500;

function execPath(kind, pod, { container, command }) {
  const query = new URLSearchParams({ container, stdin: true, stdout: true, tty: true });
  const words = split(command);
  if (!words.length) throw new Error("Enter a command.");
  for (const word of words) query.append("command", word);
  return `${objectPath(kind, pod, "exec")}?${query}`;
}

// A browser does not say why a WebSocket was refused.
// The same request without the upgrade runs nothing, but gets the error.
async function explainRefusal(path, abort) {
  const error = await send(path, { method: "POST", accept: "*/*", abort })
    .then(() => undefined, (failure) => failure);
  if (isForbidden(error)) return `You are not allowed to open a terminal. ${error.message}`;
  return `The connection could not be opened. ${!error || /upgrade/i.test(error.message) ? "" : error.message}`;
}

// Connects the terminal to a command until that ends. Returns a message about the end.
async function runCommand(terminal, path, onOpen, abort) {
  const worker = new Worker(import.meta.resolve("./connection.js"), { type: "module" });
  abort.addEventListener("abort", () => worker.terminate());
  const resize = () => worker.postMessage({ size: { Width: terminal.cols, Height: terminal.rows } });
  worker.postMessage({ url: socketUrl(path), keptLines: SCROLLBACK + MOST_ROWS });
  terminal.onData((input) => worker.postMessage({ input }));
  terminal.onResize(resize);
  const { wasOpen, result, isLeft } = await new Promise((resolve) => {
    worker.onerror = () => resolve({});
    // The browser may keep a page that the user has left, and would keep its connection open.
    addEventListener("pagehide", () => { worker.terminate(); resolve({ isLeft: true }); }, { signal: abort });
    worker.onmessage = ({ data: { isOpen, output, ending } }) => {
      if (ending) resolve(ending);
      if (isOpen) { resize(); onOpen(); }
      const report = () => worker.postMessage({ isDrawn: true });
      output?.forEach((bytes) => terminal.write(bytes, bytes === output.at(-1) ? report : undefined));
    };
  });
  if (isLeft) return "The command was ended when you left the page.";
  if (!wasOpen) return explainRefusal(path, abort);
  if (!result) return "The connection was lost. The API server or the node may have restarted.";
  return result.status === "Success" ? "The command has exited." : `The command has failed: ${result.message}`;
}

// Each session has a terminal of its own.
function Session({ kind, pod, request, isShown, leave }) {
  const [parent, opened] = [useRef(), useRef()];
  useEffect(() => { if (isShown) opened.current?.focus(); }, [isShown]);
  const [state, setState] = useState("Connecting…");
  useEffect(() => {
    const { terminal, close } = openTerminal(parent.current, leave);
    opened.current = terminal;
    const ending = new AbortController();
    const opener = document.activeElement;
    function onOpen() {
      setState("Connected.");
      // The user may have gone on to type elsewhere.
      if (document.activeElement === opener && (request.number || !opener.matches("input"))) terminal.focus();
    }
    const run = async () => runCommand(terminal, execPath(kind, pod, request), onOpen, ending.signal);
    run().then(setState, (error) => setState(error.message));
    return () => { ending.abort(); close(); };
  }, []);
  return html`
    <p id="session" class="legend" role="status"><${Prose} text=${state} /></p>
    <div class="console"><div ref=${parent} /></div>`;
}

export function TerminalTab({ kind, object: pod, isDeleted, isShown }) {
  const { containers, initContainers = [], ephemeralContainers = [] } = pod.spec;
  const names = [...containers, ...initContainers, ...ephemeralContainers].map((container) => container.name);
  const first = names.find((name) => name === pod.metadata.annotations?.[DEFAULT_CONTAINER]) ?? names[0];
  const { uid } = pod.metadata;
  const [request, setRequest] = useState({ container: first, command: SHELL, number: 0, uid });
  const [form, started] = [useRef(), useRef()];
  const { state = {} } = containerStatuses(pod).find(({ name }) => name === request.container) ?? {};
  const isSamePod = !isDeleted && uid === request.uid;
  if (isSamePod && state.running) started.current = request;  // the screen stays when the container exits
  function submit(event) {
    event.preventDefault();
    if (!isDeleted) setRequest({ ...Object.fromEntries(new FormData(form.current)), number: request.number + 1, uid });
  }
  const reason = (state.waiting ?? state.terminated)?.reason ?? pod.status?.phase;
  return html`
    <form class="bar" ref=${form} onSubmit=${submit}>
      <select name="container" aria-label="Container" onChange=${submit}>
        ${names.map((name) => html`<option defaultSelected=${name === first}>${name}</option>`)}
      </select>
      <input name="command" aria-label="Command" defaultValue=${SHELL} autocapitalize="off" spellcheck=${false} />
      <button disabled=${isDeleted}>Connect again</button>
      <small>F6 leaves the terminal. Leaving the pod's page ends the command.</small>
    </form>
    ${uid !== request.uid && html`<p class="notice empty">The pod has been replaced by a new one with its name.</p>`}
    ${isSamePod && !state.running && html`
      <p class="notice empty">The container ${request.container} is not running (${reason}).</p>`}
    <div>
      ${started.current === request && html`
        <${Session} key=${request.number} kind=${kind} pod=${pod} request=${request} isShown=${isShown}
          leave=${() => form.current.elements.command.focus()} />`}
    </div>`;
}
