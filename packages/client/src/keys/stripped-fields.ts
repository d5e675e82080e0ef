/**
 * Carries the stored fields that a schema strips over to the result of an `update`. The update's function never saw
 * them, so it cannot have meant to delete them; usually a newer version of the program wrote them.
 *
 * Three JSON values are walked together: what is `stored`, what the function has `seen` of it, and its result, `next`.
 * A field is kept only if it does not change what this program reads from the result.
 */
import { nullOnError } from "@quorate/platform";
import { differences, isContainer, isObject } from "./standard-schema.ts";
import { parseExactly } from "./stored-digits.ts";

/** The fields that identify an object after it is edited or moved. */
const ID_FIELDS = ["id", "key", "name"];
/** Each trial of a single field validates the whole value. */
const TRIALS_MAX = 100;

interface StrippedField {
  /** Such as `servers[].zone`. */
  readonly path: string;
  readonly name: string;
  readonly value: unknown;
  /** The object within `next` that the field belongs to; null if that is uncertain. */
  readonly owner: Record<string, unknown> | null;
  /** The stored object that has the field, if the schema reshapes that part and so may read the field after all. */
  readonly reshaped?: Record<string, unknown>;
}

/** Stands for a part of `next` that may exist, but cannot be identified. */
const UNCERTAIN = Symbol("uncertain");

/** Returns what has become of `seen`, given what is in its place: a part of `next`, UNCERTAIN, or undefined if deleted. */
type Locate = (seen: unknown, inPlace: unknown) => unknown;

/**
 * Returns the JSON `nextJson` with the fields of `storedJson` that `check` strips, and the paths of those that could
 * not be kept. Throws if `check` rejects `storedJson`.
 */
export function keepStrippedFields(
  check: (value: unknown) => unknown,
  storedJson: string,
  nextJson: string,
): { readonly json: string; readonly lost: readonly string[] } {
  // A check may edit its input, so each call gets its own.
  const read = (json: string): unknown => check(JSON.parse(json));
  const next = parseExactly(nextJson);
  const seen = asJson(read(storedJson));
  const stored: unknown = JSON.parse(storedJson);

  let trialCount = 0;
  const isStripped = ({ reshaped, name, value }: StrippedField): boolean => {
    if (reshaped === undefined) return true;
    if (++trialCount > TRIALS_MAX) return false;

    // JSON leaves out a field that is undefined.
    reshaped[name] = undefined;
    const seenWithout = nullOnError(() => [asJson(read(JSON.stringify(stored)))]);
    reshaped[name] = value;
    return seenWithout !== null && differences(seenWithout[0], seen).length === 0;
  };
  const fields = strippedFields(stored, seen, next, "", locator(seen, next)).filter(isStripped);
  if (fields.length === 0) return { json: nextJson, lost: [] };

  const readNext = (): unknown => nullOnError(() => asJson(read(JSON.stringify(next))));
  const intended = readNext();
  const kept = new Set<StrippedField>();
  const tryToKeep = (group: readonly StrippedField[]): void => {
    for (const { owner, name, value } of group) {
      // An assignment would not create a field named __proto__.
      Object.defineProperty(owner, name, { value, enumerable: true, configurable: true });
    }

    const isHarmless = differences(readNext(), intended).length === 0;
    for (const field of group) {
      if (isHarmless) kept.add(field);
      else delete field.owner![field.name];
    }
  };

  const placed = fields.filter(({ owner }) => owner !== null);
  tryToKeep(placed);
  if (kept.size === 0) {
    // The schema reads one of the fields after all, as when it migrates an old name.
    for (const field of placed.slice(0, TRIALS_MAX)) tryToKeep([field]);
  }

  // A field that would change what the schema reads was not hidden from the update, which has replaced it.
  const replaced = new Set(placed.slice(0, TRIALS_MAX));
  const lost = fields.filter((field) => !kept.has(field) && !replaced.has(field));
  return { json: JSON.stringify(next), lost: [...new Set(lost.map(({ path }) => path))] };
}

/** Finds the fields that only `stored` has, except within the parts that the update has deleted. */
function strippedFields(
  stored: unknown,
  seen: unknown,
  inPlace: unknown,
  path: string,
  locate: Locate,
): StrippedField[] {
  const next = locate(seen, inPlace);
  // A deleted part is still searched, because something may have moved out of it.
  const isDeleted = next !== UNCERTAIN && !isContainer(next);
  const untraced = isDeleted ? undefined : UNCERTAIN;

  if (Array.isArray(stored) && Array.isArray(seen)) {
    const successors = Array.isArray(next) ? successorsOf(seen, next) : seen.map(() => untraced);
    return stored.flatMap((element, index) => {
      // A schema may sort or filter an array.
      const isTraceable = stored.length === seen.length && agree(element, seen[index]);
      if (isTraceable) return strippedFields(element, seen[index], successors[index], `${path}[]`, locate);
      return strippedFields(element, seen[index] ?? seen[0], untraced, `${path}[]`, () => untraced);
    });
  }
  if (!isObject(stored) || !isObject(seen)) return unwrittenFields(stored, next, path);

  const owner = isObject(next) ? next : null;
  const mayBeRenamed = owner === null || Object.keys(owner).some((name) => !Object.hasOwn(seen, name));
  return Object.entries(stored).flatMap(([name, value]) => {
    const inner = path === "" ? name : `${path}.${name}`;
    const isWritten = owner !== null && Object.hasOwn(owner, name);
    const isSeen = Object.hasOwn(seen, name);
    if (!isSeen && isWritten) return unwrittenFields(value, owner[name], inner);
    if (!isSeen) return isDeleted ? [] : [{ path: inner, name, value, owner }];
    if (isWritten) return strippedFields(value, seen[name], owner[name], inner, locate);
    return strippedFields(value, seen[name], mayBeRenamed ? untraced : undefined, inner, locate);
  });
}

/**
 * Finds the fields of `stored` that `next` lacks, in a part that the schema renames or reshapes. What was seen cannot
 * tell which of them are stripped, and an output such as a class may hide what it has read. So they get no owner: they
 * count as lost, and are never written back.
 */
function unwrittenFields(stored: unknown, next: unknown, path: string): StrippedField[] {
  if (Array.isArray(stored) && Array.isArray(next)) {
    const successors = successorsOf(stored, next);
    return stored.flatMap((element, index) => unwrittenFields(element, successors[index], `${path}[]`));
  }
  if (!isObject(stored) || !(isObject(next) || next === UNCERTAIN)) return [];

  return Object.entries(stored).flatMap(([name, value]) => {
    const inner = path === "" ? name : `${path}.${name}`;
    if (isObject(next) && Object.hasOwn(next, name)) return unwrittenFields(value, next[name], inner);
    return [{ path: inner, name, value, owner: null, reshaped: stored }];
  });
}

/** Indexes the objects that have left or taken a place, by content and by ID, to follow those that have moved. */
function locator(seenRoot: unknown, nextRoot: unknown): Locate {
  const pairs = [...pairsInPlace(seenRoot, nextRoot)];
  const paired = new Set(pairs.flat());

  // Two objects may share a name, so one whose place has got another's content has not stayed.
  const edited = pairs.filter(([seen, next]) => contentOf(seen) !== contentOf(next)).map(([seen]) => seen);
  const formerly = indexBy(edited, contentOf);
  const stays = (seen: unknown, next: unknown): boolean =>
    contentOf(seen) === contentOf(next) || (isSame(seen, next) && formerly(next).length === 0);
  const stayed = new Set(pairs.filter(([seen, next]) => stays(seen, next)).flat());
  const isDisplaced = (part: unknown): boolean => isObject(part) && part !== nextRoot && !stayed.has(part);

  const before = [...containersOf(seenRoot)];
  const after = [...containersOf(nextRoot)];
  const elements = new Set<unknown>([...before, ...after].filter(Array.isArray).flat());
  const indexes = [contentOf, idOf].map((identify) => ({
    departed: indexBy(before.filter(isDisplaced), identify),
    arrived: indexBy(after.filter(isDisplaced), identify),
  }));
  const hasMovedIn = (part: unknown): boolean => indexes.some(({ departed }) => departed(part).length > 0);
  const hasNewObject = after.some((part) => isObject(part) && !paired.has(part) && !hasMovedIn(part));

  return (seen, inPlace) => {
    if (seen === seenRoot || !isObject(seen) || stays(seen, inPlace)) return inPlace;

    for (const { departed, arrived } of indexes) {
      const matches = arrived(seen);
      const [match] = matches;
      if (!isObject(match)) continue;

      const isUnique = matches.length === 1 && departed(seen).length === 1;
      // Objects of different kinds may share an ID.
      const isSameKind = Object.keys(seen).every((name) => Object.hasOwn(match, name));
      // Without IDs, a swap of two named objects looks the same as an edit of both.
      const isMove = idOf(seen) !== null || (elements.has(seen) && elements.has(match));
      return isUnique && isSameKind && isMove ? match : UNCERTAIN;
    }

    if (isObject(inPlace)) {
      const isReplaced = seen.id !== undefined && contentOf(seen.id) !== contentOf(inPlace.id);
      return isReplaced || hasMovedIn(inPlace) ? UNCERTAIN : inPlace;
    }

    // A new object may be this one, moved and edited.
    return hasNewObject ? UNCERTAIN : inPlace;
  };
}

/** Yields each object and array of `seen` with the one that has its place in `next`. */
function* pairsInPlace(seen: unknown, next: unknown): Generator<[unknown, unknown]> {
  if (!isContainer(seen) || !isContainer(next)) return;
  yield [seen, next];

  const successors = Array.isArray(seen) && Array.isArray(next) ? successorsOf(seen, next) : next;
  for (const [name, successor] of Object.entries(successors)) {
    if (Object.hasOwn(seen, name)) yield* pairsInPlace(seen[name], successor);
  }
}

function* containersOf(value: unknown): Generator<unknown> {
  if (!isContainer(value)) return;
  yield value;
  for (const each of Object.values(value)) yield* containersOf(each);
}

/** True if the two have the same ID, or else the same content. */
function isSame(seen: unknown, next: unknown): boolean {
  const id = idOf(seen);
  return id === null ? contentOf(seen) === contentOf(next) : id === idOf(next);
}

/** Returns a function that finds the `parts` with the identity of its argument. */
function indexBy(parts: readonly unknown[], identify: (part: unknown) => string | null): (like: unknown) => unknown[] {
  const groups: ReadonlyMap<string | null, unknown[]> = groupBy(parts, identify);
  return (like) => groups.get(identify(like)) ?? [];
}

/**
 * Returns what has become of each element of `seen`: an element of `next`, UNCERTAIN, or undefined if it was deleted.
 * Positions prove nothing, because an update may insert, replace and reorder.
 */
function successorsOf(seen: readonly unknown[], next: readonly unknown[]): unknown[] {
  const successors = new Map<unknown, unknown>();
  const unmatched = new Set(next.filter(isContainer));

  for (const identify of [contentOf, idOf]) {
    const candidates = groupBy(unmatched, identify);
    const open = seen.filter((element) => isContainer(element) && !successors.has(element));
    for (const [identity, elements] of groupBy(open, identify)) {
      const matches = candidates.get(identity);
      if (matches === undefined) continue;

      const isCertain = matches.length === elements.length && (identify === contentOf || matches.length === 1);
      for (const [index, element] of elements.entries())
        successors.set(element, isCertain ? matches[index] : UNCERTAIN);
      for (const match of matches) unmatched.delete(match);
    }
  }

  const otherwise = unmatched.size > 0 ? UNCERTAIN : undefined;
  return seen.map((element) => successors.get(element) ?? otherwise);
}

function contentOf(element: unknown): string {
  return JSON.stringify(element);
}

function idOf(element: unknown): string | null {
  if (!isObject(element)) return null;
  const field = ID_FIELDS.find((name) => Object.hasOwn(element, name));
  return field === undefined ? null : JSON.stringify([field, element[field]]);
}

/** Leaves out the items whose identity is null. */
function groupBy<Item>(items: Iterable<Item>, identify: (item: Item) => string | null): Map<string, Item[]> {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const identity = identify(item);
    if (identity === null) continue;

    const group = groups.get(identity) ?? [];
    group.push(item);
    groups.set(identity, group);
  }
  return groups;
}

/** True if the two have the same ID, or else the same value in every field that both have. */
function agree(stored: unknown, seen: unknown): boolean {
  if (!isContainer(stored) || !isContainer(seen)) return stored === seen;
  if (stored.id !== undefined && stored.id === seen.id) return true;
  return Object.keys(seen).every((name) => !Object.hasOwn(stored, name) || agree(stored[name], seen[name]));
}

/** Returns `value` as JSON would hold it, with bigints as text and collections as arrays; null if that fails. */
function asJson(value: unknown): unknown {
  const replace = (_name: string, each: unknown): unknown => {
    if (each instanceof Promise) return null;
    if (each instanceof Map || each instanceof Set) return [...each];
    return typeof each === "bigint" ? String(each) : each;
  };
  return nullOnError(() => JSON.parse(JSON.stringify(value, replace)));
}
