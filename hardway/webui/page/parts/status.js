// The tables of an object's status: the containers of a pod, and conditions.

import { chip, element, table } from "../core/dom.js";

const ending = (run) => `exited with code ${run.exitCode}${run.reason ? ` (${run.reason})` : ""}`;

function runState({ state = {}, lastState = {} }) {
  const now = state.running ? "running" : state.terminated ? ending(state.terminated) : state.waiting?.reason ?? "not started";
  return lastState.terminated ? `${now}; the last run ${ending(lastState.terminated)}` : now;
}

export function containers(pod) {
  const row = (kind) => (status) => [element("span", {}, status.name, kind && element("small", {}, ` ${kind}`)), runState(status),
    chip(status.ready ? "ready" : "not ready", status.ready ? "good" : "busy"), String(status.restartCount), status.image];
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  const rows = [...initContainerStatuses.map(row("init")), ...containerStatuses.map(row(""))];
  return rows.length ? table(["Container", "State", "", "Restarts", "Image"], rows, { label: "Containers" })
    : element("p", { class: "legend" }, "None has been created yet.");
}

export function conditions(object) {
  const all = object.status?.conditions ?? [];
  const rows = all.map((each) => [each.type, each.status, each.reason, each.message]);
  return rows.length > 0 && table(["Condition", "Status", "Reason", "Message"], rows, { label: "Conditions" });
}
