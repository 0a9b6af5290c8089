// Saves an edited object as `kubectl edit` does: only the fields that the user has changed are sent.
// A dry run comes first, so it is the API server that says what the edit would overwrite.

import { pause } from "shared/time.js";
import { CONFLICT, find, jsonPatch, withQuery } from "../core/api.js";
import { equal, without } from "../core/json.js";
import { typed } from "../core/kinds.js";
import { differences, overlay, patchBetween, withoutNewNulls, withPart } from "./changes.js";
import { lineOf, locate, ManifestError, parse } from "./manifests.js";

const ATTEMPTS = 6;
const FIRST_BACKOFF = 20;
const INVALID = 422;
const DEPTHS = [Infinity, ...Array.from({ length: 20 }, (_, index) => 20 - index)];
const SERVER_METADATA = ["managedFields", "resourceVersion", "generation", "creationTimestamp", "uid"];
const IDENTITY = {
  apiVersion: (object) => object.apiVersion,
  kind: (object) => object.kind,
  "metadata.name": (object) => object.metadata?.name,
  "metadata.namespace": (object) => object.metadata?.namespace,
};

// Returns an object without the fields that only the cluster writes.
export function editable(kind, object) {
  const fields = without(typed(kind, object), kind.subresources.has("status") ? ["status"] : []);
  return { ...fields, metadata: without(object.metadata, SERVER_METADATA) };
}

async function parseEdit(kind, { baseText, text }) {
  const [before, { objects, repeated }] = await Promise.all([parse(baseText), parse(text)]);
  if (repeated.length) throw new ManifestError("A key appears twice.", repeated);
  if (objects.length !== 1) throw new Error("The text must contain exactly one object.");
  const [base, { value, lines }] = [editable(kind, before.objects[0].value), objects[0]];
  const changed = Object.entries(IDENTITY).filter(([, read]) => read(value) !== read(base));
  if (changed.length) {
    const places = changed.map(([field]) => ({ line: lineOf(lines, field), message: `${field} cannot be changed.` }));
    throw new ManifestError("To make a copy of the object, use Create.", places);
  }
  return { base, mine: withoutNewNulls(editable(kind, value), base), lines };
}

// A patch that names a field which has just been removed fails with another error than a conflict.
const isOutdated = (error) => error.code === CONFLICT || (error.code === INVALID && !error.causes.length);

// Returns the change that `tryOut` accepts, and its result. If the API refuses a mixture of both sides, as with fields
// that exclude each other, the change takes ever larger blocks from the user's side alone.
async function dryRun(sides, tryOut) {
  let [tried, refusal] = [];
  for (const depth of DEPTHS) {
    const change = overlay(sides, depth);
    if (equal(change, tried)) continue;
    try {
      return { change, depth, result: await tryOut(change) };
    } catch (error) {
      if (error.code !== INVALID || isOutdated(error)) throw error;
      [tried, refusal] = [change, refusal ?? error];
    }
  }
  throw refusal;
}

// Returns what a save would store: the user's `changes`, the `conflicts`, and what is `kept` of the other side.
// A choice in the `earlier` review holds only for the stored value that it was made for.
function reviewOf({ base, theirs }, { result, depth }, earlier) {
  const all = differences({ base, theirs, mine: result }, depth);
  const withChoice = (conflict) => ({
    ...conflict,
    side: earlier?.conflicts.find((each) => each.path === conflict.path && equal(each.theirs, conflict.theirs))?.side,
  });
  const isListed = ({ keys }) => all.some((each) => each.keys.every((key, index) => key === keys[index]));
  return {
    conflicts: all.filter((each) => each.isConflict).map(withChoice),
    changes: all.filter((each) => !each.isConflict),
    kept: differences({ base, theirs: base, mine: theirs }).filter((each) => !isListed(each)),
  };
}

// Returns `{review}` if the user must look at that first, and else the function `write` that stores the edit.
async function prepare(kind, path, { base, mine }, { text, review: earlier }) {
  const stored = await find(path);
  if (!stored) throw new Error(`The ${kind.kind} has been deleted. You can copy your text into Create.`);
  const sides = { base, mine, theirs: editable(kind, stored) };
  // With the resource version, the API server rejects the patch if the object has changed since it was read.
  const guard = { op: "replace", path: "/metadata/resourceVersion", value: stored.metadata.resourceVersion };
  const send = (value, to = path) => jsonPatch(to, [guard, ...patchBetween(sides.theirs, value)]);
  const tryOut = async (value) => editable(kind, (await send(value, withQuery(path, { dryRun: "All" }))).object);
  const tried = await dryRun(sides, tryOut);
  const review = { text, ...reviewOf(sides, tried, earlier) };
  const isSeen = earlier?.text === text && review.conflicts.every((conflict) => conflict.side);
  if (!isSeen && !equal(sides.theirs, base) && !equal(sides.theirs, tried.result)) return { review };
  const declined = review.conflicts.filter((conflict) => conflict.side === "theirs");
  const value = declined.length
    ? declined.reduce((object, { keys, theirs }) => withPart(object, keys, theirs), tried.result) : tried.change;
  return { write: () => send(value), version: guard.value };
}

// Saves the differences between `edit.baseText` and `edit.text` into the object that is stored now.
// Returns `{object, warnings, isUnchanged}`, or `{review}` without writing if the stored object has changed.
// The user confirms by saving again with that as `edit.review`, and a `side` in each of its conflicts.
export async function save(kind, path, edit) {
  const parsed = await parseEdit(kind, edit).catch((error) => { throw locate(error, [1], "Not saved."); });
  for (let attempt = 1; ; attempt++) {
    let prepared;
    try {
      prepared = await prepare(kind, path, parsed, edit);
      if (prepared.review) return prepared;
      const result = await prepared.write();
      return { ...result, isUnchanged: result.object.metadata.resourceVersion === prepared.version };
    } catch (error) {
      if (!isOutdated(error) || attempt === ATTEMPTS) {
        throw locate(error, parsed.lines, !prepared || error.code < 500 ? "Not saved." : "Saving was not confirmed.");
      }
    }
    await pause(FIRST_BACKOFF * 2 ** attempt);
  }
}
