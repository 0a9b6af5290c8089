// Writes manifests, has the page's server read them, and finds the lines that the API's errors are about.

import { stringify } from "yaml";
import { askServer, shorten } from "../core/api.js";

const LONGEST_CAUSE = 200;
// The reader follows YAML 1.1, in which these need not be strings.
const WORD = /^(?:y|yes|true|on|n|no|false|off|<<|[-+]?\.(?:inf|nan))$/i;
const NUMBER = /^[-+.]*\d*(?:\.?\d*(?:e[-+]?\d+)?|[xob][\da-f]+)$/i;
const isAmbiguous = (text) => WORD.test(text) || (/^[-+.\d]/.test(text) && NUMBER.test(text.replaceAll("_", "")));
// YAML 1.1 takes some of these characters for line breaks, and refuses the others.
const UNSAFE = /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g;
const escape = (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`;
// The library also loses white space at the start of a block.
const QUOTED = {
  tag: "tag:yaml.org,2002:str",
  default: true,
  identify: (value) => typeof value === "string" && (isAmbiguous(value) || /^\s/.test(value) || value.match(UNSAFE)),
  stringify: ({ value }) => JSON.stringify(value).replace(UNSAFE, escape),
};
const WRITING = {
  customTags: (tags) => [QUOTED, ...tags],
  sortMapEntries: true, indentSeq: false, lineWidth: 0, aliasDuplicateObjects: false,
};

export const toYaml = (value) => stringify(value, WRITING);

// An error in the text of a manifest. Each of `places` is `{line, message}`.
export class ManifestError extends Error {
  constructor(message, places = []) {
    super(message);
    this.places = places;
  }
}

// Returns the objects of a text, each as `{value, lines}`, and the places of the keys that it repeats.
export async function parse(text) {
  const { objects, repeated, invalid } = await askServer("manifests", { method: "POST", body: text || " " });
  if (invalid) throw new ManifestError("The text is not a valid manifest.", [invalid]);
  return { objects, repeated };
}

// Yields the line of each field with its path, such as spec.containers[0].image.
function* fieldsOf([, children = {}], prefix = "") {
  for (const [key, child] of Object.entries(children)) {
    const path = Array.isArray(children) ? `${prefix}[${key}]` : `${prefix}${prefix && "."}${key}`;
    yield { path, line: child[0] };
    yield* fieldsOf(child, path);
  }
}

// Returns the line of a field, or else of the nearest field that encloses it. The API writes map keys as `data[key]`.
export function lineOf(lines, field) {
  const wanted = field.replace(/\[(?!\d+\])([^\]]*)\]/g, ".$1");
  const encloses = ({ path }) => wanted === path || wanted.startsWith(`${path}.`) || wanted.startsWith(`${path}[`);
  return [...fieldsOf(lines)].findLast(encloses)?.line ?? lines[0];
}

// Returns the fields that an error of the API is about, each as `{field, message}`.
function causesOf({ message, causes = [] }, lines) {
  const unknown = [...message.matchAll(/unknown field \\?"([^"\\]+)/g)]
    .map(([, field]) => ({ field, message: "This kind has no such field." }));
  const [, mistyped, type] = /Go struct field \w*\.(\S+) of type (\S+)/.exec(message) ?? [];
  // That message leaves out the indexes of lists.
  const wrongTypes = [...fieldsOf(lines)].filter(({ path }) => path.replace(/\[\d+\]/g, "") === mistyped)
    .map(({ path }) => ({ field: path, message: `The value must have the type ${type}.` }));
  const named = [...unknown, ...wrongTypes];
  return named.length ? named : causes.filter(({ field }) => field && field !== "patch");
}

// The API quotes a whole map or list that it refuses, and the whole object if it cannot decode it.
const withoutJson = (message) => message.replace(/(?:patch: )?Invalid value: "?[\w.]*[{[].*[}\]]"?: /s, "");

// Converts an error of the API into one that points to the `lines` of an object.
export function locate(error, lines, title) {
  const places = error.places ?? causesOf(error, lines).map(({ field, message }) =>
    ({ line: lineOf(lines, field), message: `${field}: ${shorten(withoutJson(message), LONGEST_CAUSE)}` }));
  const isExplained = places.length > 0 && !error.places;
  return new ManifestError(isExplained ? title : `${title} ${shorten(withoutJson(error.message))}`, places);
}
