// Puts the user's changes onto an object that others have changed meanwhile, and lists what that overwrites.
// Does no I/O, and knows no kind.
//
// `sides` are three versions of a value: `base` is the one that the user started from, `theirs` the one that is stored
// now, and `mine` the user's. A field that is absent is `undefined`. Below `depth` levels, a value counts as a whole.

import { equal, isMap, keysOf, own } from "../core/json.js";

// Returns the names of a list's items, or undefined unless each has a name of its own.
function namesOf(list) {
  const names = Array.isArray(list) && list.map((item) => item?.name);
  return names && names.every((name) => typeof name === "string") && new Set(names).size === names.length
    ? names : undefined;
}

// The parts of a map are its fields, and those of a list are its named items.
const partOf = (value, key) =>
  (Array.isArray(value) ? value.find((item) => item?.name === key) : own(isMap(value) ? value : {}, key));
const narrow = ({ base, mine, theirs }, key) =>
  ({ base: partOf(base, key), mine: partOf(mine, key), theirs: partOf(theirs, key) });

// Builds a map or a list, like `model`, from its parts.
function assemble(model, keys, partFor) {
  const entries = keys.map((key) => [key, partFor(key)]).filter(([, part]) => part !== undefined);
  return Array.isArray(model) ? entries.map(([, part]) => part) : Object.fromEntries(entries);
}

// Returns the items of the combined list, unless both sides have added, removed, renamed or moved some.
function combinedNames(sides) {
  const [base, mine, theirs] = [sides.base, sides.mine, sides.theirs].map(namesOf);
  if (!base || !mine || !theirs) return undefined;
  if (equal(theirs, base) || equal(theirs, mine)) return mine;
  const losesNoEdit = (name) => theirs.includes(name) || equal(partOf(sides.mine, name), partOf(sides.base, name));
  return equal(mine, base) && mine.every(losesNoEdit) ? theirs : undefined;
}

// Returns `theirs` with all of the user's changes. Wherever the two collide, the user's value wins.
export function overlay(sides, depth = Infinity) {
  const { base, mine, theirs } = sides;
  if (equal(mine, base)) return theirs;
  const keys = depth > 0 && (isMap(mine) && isMap(theirs) ? keysOf(theirs, mine) : combinedNames(sides));
  return keys ? assemble(mine, keys, (key) => overlay(narrow(sides, key), depth - 1)) : mine;
}

// Returns the places in which `mine` differs from `theirs`, each as `{keys, path, base, mine, theirs, isConflict}`.
// It is a conflict if `mine` lacks something that the other side has changed.
export function differences(sides, depth = Infinity, keys = [], path = "") {
  const { base, mine, theirs } = sides;
  if (equal(mine, theirs)) return [];
  const areMaps = isMap(mine) && isMap(theirs);
  const parts = depth > 0 && (areMaps ? keysOf(theirs, mine) : equal(namesOf(mine), namesOf(theirs)) && namesOf(mine));
  if (!parts) {
    return [{ keys, path, ...sides, isConflict: !equal(overlay({ base, mine: theirs, theirs: mine }), mine) }];
  }
  const pathOf = (key) => (areMaps ? `${path}${path && "."}${key}` : `${path}[${key}]`);
  return parts.flatMap((key) => differences(narrow(sides, key), depth - 1, [...keys, key], pathOf(key)));
}

// Returns a copy of `value` in which the part at the `keys` of a difference is replaced.
export function withPart(value, [key, ...rest], part) {
  if (key === undefined) return part;
  return assemble(value, namesOf(value) ?? keysOf(value, { [key]: true }),
    (each) => (each === key ? withPart(partOf(value, key), rest, part) : partOf(value, each)));
}

// Returns the JSON patch (RFC 6902) that turns one value into another.
export function patchBetween(before, after, path = "") {
  if (equal(before, after)) return [];
  if (before === undefined) return [{ op: "add", path, value: after }];
  if (after === undefined) return [{ op: "remove", path }];
  const areAlikeLists = Array.isArray(before) && Array.isArray(after) && before.length === after.length;
  if (!areAlikeLists && !(isMap(before) && isMap(after))) return [{ op: "replace", path, value: after }];
  const escape = (key) => key.replaceAll("~", "~0").replaceAll("/", "~1");
  return keysOf(before, after)
    .flatMap((key) => patchBetween(own(before, key), own(after, key), `${path}/${escape(key)}`));
}

// Removes the fields that the user has set to null, which means deleting them, as in `kubectl edit`.
export function withoutNewNulls(mine, base) {
  if (!isMap(mine)) return mine;
  const kept = Object.entries(mine).filter(([key, value]) => value !== null || own(base, key) === null);
  return Object.fromEntries(kept.map(([key, value]) => [key, withoutNewNulls(value, own(base, key))]));
}
