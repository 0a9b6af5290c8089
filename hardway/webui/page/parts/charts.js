// CPU and memory charts from metrics.k8s.io. That API has no history, so the charts start when the page first reads it.

import { read } from "../core/api.js";
import { drawing, element, pause } from "../core/dom.js";

const EVERY = 10_000;
const KEPT = 180;
const SIZES = { n: 1e-9, u: 1e-6, m: 1e-3, "": 1, k: 1e3, M: 1e6, G: 1e9, T: 1e12, Ki: 2 ** 10, Mi: 2 ** 20, Gi: 2 ** 30, Ti: 2 ** 40 };
const histories = new Map();  // keyed by path, so that a chart continues when its object is shown again

export function quantity(text = "0") {
  const [, number, unit] = /^([\d.eE+-]+?)([A-Za-z]*)$/.exec(text) ?? [];
  return Number(number) * (SIZES[unit] ?? NaN);
}

const cpu = (value) => (value < 1 ? `${Math.round(value * 1000)}m` : value.toFixed(2));
const memory = (value) => (value < 2 ** 30 ? `${Math.round(value / 2 ** 20)} MiB` : `${(value / 2 ** 30).toFixed(1)} GiB`);

const usages = (item) => (item.containers ? item.containers.map((each) => each.usage) : [item.usage]);

// Returns the total usage of a list or of a single object.
export function total(response) {
  const all = (response.items ?? [response]).flatMap(usages);
  const sum = (name) => all.reduce((before, usage) => before + quantity(usage[name]), 0);
  return { cpu: sum("cpu"), memory: sum("memory") };
}

function curve(name, samples, show, limit) {
  const values = samples.map((sample) => sample[name]);
  const most = Math.max(...values, limit || 0) || 1;
  const [width, height] = [300, 60];
  const x = (index) => (samples.length > 1 ? (index / (samples.length - 1)) * width : width);
  const y = (value) => height - (value / most) * (height - 4);
  const points = [...(values.length === 1 ? [values[0], values[0]] : values)].map((value, index) => `${values.length === 1 ? index * width : x(index)},${y(value)}`).join(" ");
  const words = `${show(values.at(-1))}${limit ? ` of ${show(limit)}` : ""}`;
  return element("figure", {}, element("figcaption", {}, name === "cpu" ? "CPU " : "Memory ", element("strong", {}, words)),
    drawing("svg", { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      limit > 0 && drawing("line", { class: "limit", x1: 0, x2: width, y1: y(limit), y2: y(limit) }), drawing("polyline", { points })));
}

// `path` is a metrics.k8s.io API path, and `limits` holds the numeric resource limits.
export async function charts(box, path, limits, signal) {
  const samples = histories.get(path) ?? [];
  histories.set(path, samples);
  while (!signal.aborted) {
    try {
      const found = total(await read(path, { signal }));
      samples.push(found);
      samples.splice(0, samples.length - KEPT);
      box.replaceChildren(element("div", { class: "charts" }, curve("cpu", samples, cpu, limits.cpu), curve("memory", samples, memory, limits.memory)));
    } catch (error) {
      if (!signal.aborted && !samples.length) box.replaceChildren(element("p", { class: "legend" }, `No figures yet: ${error.message}`));
    }
    await pause(EVERY, signal);
  }
}

// The sum of the containers' limits, or 0 if one has none.
export function limitsOf(pod) {
  const sum = (name) => {
    const all = pod.spec.containers.map((each) => each.resources?.limits?.[name]);
    return all.every(Boolean) ? all.reduce((before, value) => before + quantity(value), 0) : 0;
  };
  return { cpu: sum("cpu"), memory: sum("memory") };
}
