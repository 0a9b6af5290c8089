// The tab "Logs": the whole log of a pod's containers, or of all pods of a workload together, as it is written.

import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ActionButton, ActionError, useAction } from "shared/action.js";
import { html } from "shared/html.js";
import { Loaded, useLive } from "shared/live.js";
import { pause, throttled } from "shared/time.js";
import { connect, send, untilOutage, withQuery } from "../core/api.js";
import { count, selectorOf } from "../core/facts.js";
import { byId, listPath, objectPath } from "../core/kinds.js";
import { containerStatuses } from "../core/pods.js";
import { useList } from "../core/watch.js";
import { LogBuffer, timeOf } from "./buffer.js";
import { LogViewer } from "./viewer.js";

const MOST_CONTAINERS = 50;
const RENDER_INTERVAL = 100;
const RECONNECT_PAUSE = 1000;
const DOWNLOAD_SECONDS = 60;
const NEWLINE = 10;

// Returns the containers of a pod. One that waits for its restart has the log of its last run, as with kubectl.
function containersOf(pod, isPrevious) {
  const statuses = new Map(containerStatuses(pod).map((status) => [status.name, status]));
  const { initContainers = [], containers, ephemeralContainers = [] } = pod.spec;
  return [...initContainers, ...containers, ...ephemeralContainers].map(({ name }) => {
    const { state = {}, lastState = {}, containerID } = statuses.get(name) ?? {};
    const isCurrent = !isPrevious && (state.running || state.terminated);
    const hasLog = isCurrent || lastState.terminated;
    return {
      name,
      source: `${pod.metadata.name}/${name}`,
      run: `${pod.metadata.uid}/${isCurrent ? containerID : lastState.terminated?.containerID}`,
      path: withQuery(objectPath(byId("pods"), pod, "log"), { container: name, previous: isPrevious }),
      isRunning: !isPrevious && Boolean(state.running),
      absence: hasLog ? ""
        : isPrevious ? "has not been restarted" : `has not started (${state.waiting?.reason ?? pod.status?.phase})`,
    };
  });
}

const bytesOf = async (path, abort) => new Uint8Array(await (await send(path, { accept: "*/*", abort })).arrayBuffer());

// Passes on what a log gets after the bytes that were `loaded`. The API can only send them again, from the beginning.
async function follow(path, loaded, add, abort) {
  let position = 0;
  const { socket, closed } = connect(withQuery(path, { follow: true }), ["binary.k8s.io"], (data) => {
    const [bytes, known] = [new Uint8Array(data), loaded.subarray(position, position + data.byteLength)];
    position += bytes.length;
    if (known.some((byte, index) => byte !== bytes[index])) socket.close();  // the node has begun another file
    else if (known.length < bytes.length) add(bytes.subarray(known.length));
  }, abort);
  if (!await closed) throw new Error("The connection for following the log was refused.");
}

// Reads a container's log into the buffer, and shows whether it is loading or has failed.
function Reader({ container, buffer }) {
  const { source, run } = container;
  const latest = useRef();
  latest.current = container;
  const live = useLive(async (publish, stop) => {
    const [abort, decoder, { isRunning }] = [untilOutage(stop), new TextDecoder(), latest.current];
    const path = withQuery(container.path, { timestamps: true });
    // Only an ordinary request tells when the existing lines are complete, or why they are refused.
    const loaded = await bytesOf(path, abort);
    const text = decoder.decode(loaded, { stream: true });
    if (text && !timeOf(text)) throw new Error(text);  // the kubelet has sent an error in place of the log
    const add = buffer.open(source, run);
    add(text);
    publish(true);
    if (!isRunning) return new Promise(() => {});  // this log is complete
    await follow(path, loaded, (bytes) => add(decoder.decode(bytes, { stream: true })), abort);
    return pause(RECONNECT_PAUSE, abort);
  }, [run, buffer]);
  return html`<${Loaded} live=${live} what="the log of ${source}">${() => null}<//>`;
}

function Readers({ containers, buffer }) {
  const withLog = containers.filter((container) => !container.absence);
  return html`
    ${containers.filter(({ absence }) => absence)
      .map(({ source, absence }) => html`<p class="notice empty">${source} ${absence}.</p>`)}
    ${withLog.length > MOST_CONTAINERS && html`
      <p class="busy">Only ${MOST_CONTAINERS} of ${withLog.length} containers are shown.</p>`}
    <div>
      ${withLog.slice(0, MOST_CONTAINERS)
        .map((each) => html`<${Reader} key=${each.source} container=${each} buffer=${buffer} />`)}
    </div>`;
}

function* withPrefix(prefix, bytes) {
  for (let start = 0, end; start < bytes.length; start = end) {
    end = bytes.indexOf(NEWLINE, start) + 1 || bytes.length;
    yield* [prefix, bytes.subarray(start, end)];
  }
  if (bytes.length && bytes.at(-1) !== NEWLINE) yield "\n";
}

// Saves what `kubectl logs` prints now, with `--prefix` for several containers, whatever the page shows.
async function download(name, containers) {
  const withLog = containers.filter((container) => !container.absence);
  if (!withLog.length) throw new Error("Not saved, because there is no log.");
  const logs = [];
  for (const { source, path } of withLog) {
    const bytes = await bytesOf(path).catch((error) => { throw new Error(`Not saved. ${error.message}`); });
    logs.push(containers.length > 1 ? new Blob([...withPrefix(`[pod/${source}] `, bytes)]) : bytes);
  }
  const href = URL.createObjectURL(new Blob(logs, { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href, download: `${name}.log` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 1000 * DOWNLOAD_SECONDS);
}

function Lines({ buffer, changes, options, isShown, unclear }) {
  const [parent, viewer] = [useRef(), useRef()];
  const [shown, setShown] = useState(0);
  useLayoutEffect(() => {
    viewer.current = new LogViewer(parent.current);
    return () => viewer.current.view.destroy();
  }, []);
  useLayoutEffect(() => setShown(viewer.current.show(buffer, options)), [changes, isShown, JSON.stringify(options)]);
  const total = buffer.lines.length + buffer.unfinishedLines.length;
  return html`
    <p id="count" class="legend">
      ${options.filter || options.after ? `${shown.toLocaleString("en")} of ` : ""}${count(total, "line")}.
      ${buffer.dropped > 0 &&
        html` <strong class="busy">The first ${count(buffer.dropped, "line")} did not fit into the page.</strong>`}
      ${options.after && html` <button type="button" class="link" onClick=${unclear}>Show the cleared lines</button>`}
      ${" "}Like <code>kubectl logs</code>, this begins where the node last rotated the log file.
    </p>
    <div class="log" ref=${parent} />`;
}

function Logs({ name, pods, isDeleted, isShown }) {
  const [{ chosen = "", isPrevious = false, filter = "", after = "" }, setChoices] = useState({});
  const choose = (changes) => setChoices((choices) => ({ ...choices, ...changes }));
  const [changes, setChanges] = useState(0);
  const buffer = useMemo(
    () => new LogBuffer(throttled(() => setChanges((n) => n + 1), RENDER_INTERVAL)), [chosen, isPrevious]);
  const all = pods.toSorted((one, other) => (one.metadata.name < other.metadata.name ? -1 : 1))
    .flatMap((pod) => containersOf(pod, isPrevious));
  const wanted = all.filter((container) => !chosen || container.name === chosen);
  const hasPrefixes = wanted.length > 1 || buffer.sources.size > 1;
  const saving = useAction(() => download(name, wanted));
  const clear = () => choose({ after: buffer.lines.reduce((last, { time }) => (time > last ? time : last), "") });
  return html`
    <div class="bar">
      <select aria-label="Container" value=${chosen}
        onChange=${({ target }) => choose({ chosen: target.value, after: "" })}>
        <option value="">All containers</option>
        ${[...new Set(all.map((container) => container.name))]
          .map((each) => html`<option value=${each}>${each}</option>`)}
      </select>
      <input id="filter" type="search" placeholder="only lines with" aria-label="Filter (key /)"
        onInput=${({ target }) => choose({ filter: target.value })} />
      <label class="switch">
        <input type="checkbox" checked=${isPrevious}
          onChange=${() => choose({ isPrevious: !isPrevious, after: "" })} /> Before the last restart
      </label>
      <${ActionButton} action=${saving} progress="Saving…">Save as file<//>
      <button type="button" onClick=${clear}>Clear</button>
    </div>
    <${ActionError} action=${saving} />
    <${Readers} containers=${isDeleted ? [] : wanted} buffer=${buffer} />
    <${Lines} key="${chosen} ${isPrevious}" buffer=${buffer} changes=${changes}
      options=${{ filter, hasPrefixes, after }} isShown=${isShown}
      unclear=${() => choose({ after: "" })} />`;
}

export function LogsTab({ kind, object, isDeleted, isShown }) {
  const { name, namespace } = object.metadata;
  const isPod = kind.id === "pods";
  const selected = useList(!isPod && listPath("pods", namespace, { labelSelector: selectorOf(object) }));
  const show = (pods) => html`
    ${!pods.length && html`<p class="notice empty">There are no pods.</p>`}
    <${Logs} name=${name} pods=${pods} isDeleted=${isPod && isDeleted} isShown=${isShown} />`;
  return html`<${Loaded} live=${isPod ? { value: [object] } : selected} what="the pods">${show}<//>`;
}
