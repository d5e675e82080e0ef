/**
 * Gives the numbers of a rewritten JSON value the digits with which they are stored. Other languages write numbers that
 * JSON.parse rounds, such as 64-bit IDs, or that JSON.stringify spells differently, such as `1.0`.
 *
 * A program sees only the rounded number, so one that is written back as it was read is untouched. A long number is
 * recognized anywhere in the value, and a short one only in its field, because another field may equal it by chance.
 * Where several stored numbers read the same, as neighboring IDs do, what surrounds them must tell them apart.
 */
import { isContainer } from "./standard-schema.ts";

/** A number, or a null, which is how JSON.stringify writes a number that is too large to be finite. */
interface Occurrence {
  readonly source: string;
  /** The objects and arrays around it, from the outermost, each with the name that leads on. */
  readonly steps: readonly Step[];
}

interface Step {
  readonly holder: Record<string, unknown>;
  readonly name: string;
}

/** Matches a string, so that its digits are skipped, or captures a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
/** No two numbers share this many digits by chance. */
const LONG_NUMBER = /(\d\.?){15}/;

/** True if `json` has an integer that may have been rounded when it was read. */
export function hasUnsafeInteger(json: string): boolean {
  return /\d{16}|e\+/.test(json) && numbersIn(json).some((source) => isUnsafe(Number(source)));
}

/** Like JSON.parse, but keeps as JSON.rawJSON each number that JSON.stringify would not write as it is. */
export function parseExactly(json: string): unknown {
  return JSON.parse(json, (_name, value, { source }) =>
    typeof value === "number" && !isCanonical(source!) ? JSON.rawJSON(source!) : value,
  );
}

/** Returns `nextJson` with the digits of `storedJson`. Throws TypeError if it cannot tell which digits a number has lost. */
export function keepStoredDigits(storedJson: string, nextJson: string): string {
  if (numbersIn(storedJson).every(isCanonical)) return nextJson;

  const storedGroups = Map.groupBy(occurrencesIn([parseExactly(storedJson)]), groupName);
  const root = [parseExactly(nextJson)];
  // What the program wrote as JSON.rawJSON has its digits.
  const rewritten = occurrencesIn(root).filter(({ source }) => isCanonical(source));

  const sources = new Map<Occurrence, string>();
  for (const [name, group] of Map.groupBy(rewritten, groupName)) {
    const stored = storedGroups.get(name);
    if (stored === undefined) continue;

    for (const [occurrence, origin] of originsOf(group, stored)) sources.set(occurrence, origin.source);
  }

  for (const [{ steps }, source] of sources) {
    const { holder, name } = steps.at(-1)!;
    holder[name] = JSON.rawJSON(source);
  }
  return JSON.stringify(root[0]);
}

/** Finds the stored number that each of `written` comes from. They all read the same. */
function originsOf(written: readonly Occurrence[], stored: readonly Occurrence[]): Map<Occurrence, Occurrence> {
  const first = stored[0]!;
  const isUnambiguous = stored.every(({ source }) => source === first.source);
  if (isUnambiguous) return new Map(written.map((each) => [each, first]));

  const byPath = new Map(stored.map((each) => [formatPath(each), each]));
  const inPlace = new Map(written.map((each) => [each, byPath.get(formatPath(each))]));
  const isSameValue = stored.every(({ source }) => significantDigits(source) === significantDigits(first.source));
  if (isSameValue) return new Map(written.map((each) => [each, inPlace.get(each) ?? each]));

  const contexts = contextsOf(stored);
  const origins = new Map<Occurrence, Occurrence>();
  for (const each of written) {
    const matches = stored.filter((origin) => isWithin(each, contexts.get(origin)!));
    const hasStayed = written.length === stored.length && matches.includes(inPlace.get(each)!);
    const isUnique = matches.length > 0 && matches.every(({ source }) => source === matches[0]!.source);
    if (hasStayed) origins.set(each, inPlace.get(each)!);
    else if (isUnique) origins.set(each, matches[0]!);
  }

  // One that is left over on both sides, at the same place, is in an edited object.
  const taken = new Set(origins.values());
  const [edited, ...unknown] = written.filter((each) => !origins.has(each));
  const left = stored.filter((each) => !taken.has(each));
  const isOneEdit =
    edited !== undefined && unknown.length === 0 && left.length === 1 && inPlace.get(edited) === left[0];
  if (isOneEdit) origins.set(edited, left[0]!);

  // A number that only its field identifies may not be gone, but have taken another's place, as `standby` for `primary`.
  const mayHaveMoved = !isOneEdit && left.some((each) => contexts.get(each)!.height === 0);
  const isOneToOne = new Set(origins.values()).size === written.length;
  if (isOneToOne && !mayHaveMoved) return origins;
  throw new TypeError(
    `several stored numbers are rounded to the one in ${formatPath(edited ?? written[0]!)}, and nothing tells which it is. Write it as JSON.rawJSON(digits), or store it as a string`,
  );
}

/** The largest part of the stored value that has one of the numbers and no other. It lies `height` steps above that number. */
interface Context {
  readonly content: unknown;
  readonly height: number;
  /** All that identifies a number which shares its object or array with another. */
  readonly field: string;
}

function contextsOf(stored: readonly Occurrence[]): Map<Occurrence, Context> {
  const byHolder = Map.groupBy(
    stored.flatMap(({ steps }) => steps),
    ({ holder }) => holder,
  );

  return new Map(
    stored.map((each) => {
      const own = each.steps.filter(({ holder }) => byHolder.get(holder)!.length === 1);
      return [each, { content: own[0]?.holder, height: own.length, field: fieldName(each) }];
    }),
  );
}

function isWithin(occurrence: Occurrence, { content, height, field }: Context): boolean {
  return height === 0 ? fieldName(occurrence) === field : includes(occurrence.steps.at(-height)?.holder, content);
}

/** True if `whole` has everything that `part` has, as a program reads them. */
function includes(whole: unknown, part: unknown): boolean {
  if (!isContainer(whole) || !isContainer(part)) return asRead(whole) === asRead(part);
  return Object.keys(part).every((name) => includes(whole[name], part[name]));
}

function asRead(value: unknown): unknown {
  return JSON.isRawJSON(value) ? Number(value.rawJSON) : value;
}

function occurrencesIn(value: unknown, steps: readonly Step[] = []): Occurrence[] {
  if (JSON.isRawJSON(value)) return [{ source: value.rawJSON, steps }];
  if (typeof value === "number" || value === null) return [{ source: JSON.stringify(value), steps }];
  if (!isContainer(value)) return [];
  return Object.keys(value).flatMap((name) => occurrencesIn(value[name], [...steps, { holder: value, name }]));
}

/** Numbers have the same name if one may come from the other. */
function groupName(occurrence: Occurrence): string {
  const written = JSON.stringify(JSON.parse(occurrence.source));
  const isLong = LONG_NUMBER.test(written.replace(/^-?[0.]+/, "")) || isUnsafe(Number(written));
  return isLong ? written : `${written} ${fieldName(occurrence)}`;
}

/** Like {@link formatPath}, but the same for all elements of an array. */
function fieldName({ steps }: Occurrence): string {
  return JSON.stringify(steps.map(({ holder, name }) => (Array.isArray(holder) ? null : name)));
}

function formatPath({ steps }: Occurrence): string {
  return JSON.stringify(steps.slice(1).map(({ name }) => name));
}

function numbersIn(json: string): string[] {
  return [...json.matchAll(TOKEN)].flatMap(([, number]) => number ?? []);
}

function isCanonical(source: string): boolean {
  return JSON.stringify(JSON.parse(source)) === source;
}

function isUnsafe(number: number): boolean {
  return Math.abs(number) > Number.MAX_SAFE_INTEGER;
}

function significantDigits(source: string): string {
  return source.replace(/e.*|\D/gi, "").replace(/^0+|0+$/g, "");
}
