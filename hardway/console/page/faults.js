// The controls that inject and undo faults.

import { useEffect, useRef, useState } from "preact/hooks";
import { ActionButton, ActionError, useAction } from "shared/action.js";
import { html, Prose } from "shared/html.js";
import { Loaded } from "shared/live.js";
import { ask, connections } from "./server.js";

const USUAL_SECONDS = 30;
const inject = (body) => ask("faults", { method: "POST", body });
const sentence = (text) => text[0].toUpperCase() + text.slice(1);

function useRequest(request) {
  const action = useAction(request);
  useEffect(action.reset, [connections.value]);
  return action;
}

// Kills an etcd member, and keeps it down for a while if this kind of cluster allows that.
// The button stays while the member is down, so that it keeps the keyboard focus.
export function KillButton({ host, isLeader, kinds }) {
  const target = `${host}/etcdlite`;
  const kill = kinds?.find((kind) => kind.name === "kill");
  const isAvailable = kill?.targets.includes(target);
  const isShown = useRef();
  isShown.current ||= isAvailable;
  const seconds = kill?.duration === "none" ? 0 : USUAL_SECONDS;
  const action = useRequest(() => inject({ fault: "kill", target, seconds }));
  const text = `${isLeader ? "Kill the leader" : "Kill"}${seconds ? ` for ${seconds} s` : ""}`;
  return isShown.current && html`
    <${ActionButton} action=${action} progress="Killing…" isAvailable=${isAvailable}
      aria-describedby="member-${host}">${text}<//>
    <${ActionError} action=${action} />`;
}

const options = (values) => values.map((value) => html`<option key=${value} value=${value}>${value}</option>`);

// What the form contains. The user's entries replace the defaults of the chosen fault. A target stays in the form
// when it becomes unavailable, because the next click would otherwise break a target that the user has not chosen.
function filledIn(kinds, entries) {
  const kind = kinds.find(({ name }) => name === entries.fault) ?? kinds[0];
  const seconds = entries.seconds ?? (kind.duration === "required" ? USUAL_SECONDS : "");
  const defaults = Object.fromEntries(kind.settings.map((each) => [each.name, each.default]));
  const settings = { ...defaults, ...entries.settings };
  const target = entries.target ?? kind.targets[0];
  return { kind, seconds, settings, target, isAvailable: kind.targets.includes(target) };
}

function Setting({ setting: { name, help, choices }, value, enter }) {
  const onInput = (event) => enter(event.target.value);
  return html`
    <label class="setting">
      <span><${Prose} text="${sentence(help)} (\`${name}\`)" /></span>
      ${choices.length
        ? html`<select name=${name} value=${value} onChange=${onInput}>${options(choices)}</select>`
        : html`<input name=${name} value=${value} onInput=${onInput} />`}
    </label>`;
}

function whyNot({ name, targets }, target) {
  if (name === "power-on") return targets.length ? `${target} is not off.` : "No host is off.";
  return target
    ? `${target} is not a target now, because it has a conflicting fault, is off, or has been removed.`
    : "The cluster has no target for this fault now.";
}

export function FaultForm({ kinds }) {
  const [entries, setEntries] = useState({});
  const action = useRequest(async (order) => {
    await inject(order);
    setEntries((latest) => ({ ...latest, injected: `${order.fault} ${order.target}` }));
  });
  if (!kinds) return html`<${Loaded} live=${{}} what="the faults" />`;
  const { kind, target, seconds, settings, isAvailable } = filledIn(kinds, entries);
  const enter = (more) => setEntries({ ...entries, ...more });
  const choose = (event) => {
    const { name, targets } = kinds[event.target.selectedIndex];
    setEntries({ fault: name, target: targets.includes(target) ? target : targets[0] });
    action.reset();
  };
  const submit = (event) => {
    event.preventDefault();
    enter({ target });
    action.run({ fault: kind.name, target, seconds: Number(seconds), settings });
  };
  return html`
    <form id="break" onSubmit=${submit}>
      <label>Fault
        <select id="fault" value=${kind.name} onChange=${choose}>${options(kinds.map(({ name }) => name))}</select>
      </label>
      <label>Target
        <select id="target" value=${target} onChange=${(event) => enter({ target: event.target.value })}>
          ${target && !isAvailable && html`<option key="chosen" value=${target} disabled>${target}</option>`}
          ${options(kind.targets)}
        </select>
      </label>
      ${kind.duration !== "none" && html`
        <label>Duration in seconds${kind.duration === "optional" && " (optional)"}
          <input id="duration" type="number" min="1" max="3600" required=${kind.duration === "required"}
            value=${seconds} onInput=${(event) => enter({ seconds: event.target.value })} />
        </label>`}
      ${kind.settings.map((setting) => html`
        <${Setting} key="${kind.name} ${setting.name}" setting=${setting} value=${settings[setting.name]}
          enter=${(value) => enter({ settings: { ...settings, [setting.name]: value } })} />`)}
      <${ActionButton} action=${action} type="submit" class="accent" progress="Breaking…" isAvailable=${isAvailable}>
        Break
      <//>
    </form>
    <p id="about" class="legend">
      <${Prose} text="${sentence(kind.about)}." />
    </p>
    <p id="unavailable" class="legend" role="status">
      ${!isAvailable && !action.isRunning && (entries.injected === `${kind.name} ${target}`
        ? `The fault was injected into ${target}.` : whyNot(kind, target))}
    </p>
    <${ActionError} action=${action} />`;
}

function ActiveFault({ id, fault, target, settings, until }) {
  const action = useRequest(async () => {
    await ask(`faults/${encodeURIComponent(id)}`, { method: "DELETE" });
    // The button is about to disappear, and would take the keyboard focus with it.
    if ([document.body, document.getElementById(`undo-${id}`)].includes(document.activeElement)) {
      document.getElementById("active-title").focus();
    }
  });
  return html`
    <li>
      <span id="fault-${id}">
        ${fault} ${target}${settings && ` ${settings}`}
        ${until && `, until ${new Date(until * 1000).toLocaleTimeString()}`}
      </span>
      <${ActionButton} action=${action} id="undo-${id}" progress="Undoing…" aria-describedby="fault-${id}">Undo<//>
      <${ActionError} action=${action} />
    </li>`;
}

export const ActiveFaults = ({ faults }) => html`
  <h3 id="active-title" tabindex="-1">Active faults</h3>
  <${Loaded} live=${{ value: faults }} what="the active faults" empty="No fault is active.">
    ${() => html`<ul id="active">${faults.map((each) => html`<${ActiveFault} key=${each.id} ...${each} />`)}</ul>`}
  <//>`;
