/** Prints a plan as a diff, or as a line of JSON for each key. */
import { isUtf8 } from "node:buffer";
import type { Plan } from "@quorate/changes";
import { sizeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import { quoted } from "../command/go-formatting.ts";
import type { Version } from "../history/external-sort.ts";
import { batchesOf, bytesJson, counted, displayText, type Output } from "../session/output-format.ts";

export interface DiffOptions {
  /** If true, no key and no part of a text is left out. */
  readonly isComplete: boolean;
  readonly hasValues: boolean;
}

/** Deletions come last, so that they are still on the screen at the question. */
const SIGNS = { leased: " ", blocked: "!", create: "+", update: "~", delete: "-" } as const;
type Shown = keyof typeof SIGNS;

const DESCRIPTIONS: Readonly<Record<Shown, string>> = {
  leased: "left alone because of a lease",
  blocked: "left alone: has a lease now, and should be permanent",
  create: "to create",
  update: "to change",
  delete: "to delete",
};

const KEYS_SHOWN = 200;
const LEASED_KEYS_SHOWN = 5;
const UNDELETED_KEYS_SHOWN = 10;
const LINES_SHOWN = 20;
const CHARACTERS_SHOWN = 200;
/** The diff of a long line shows this many characters before the first difference. */
const CONTEXT_CHARACTERS = 40;
const INLINE_BYTES_MAX = 60;

interface Entry {
  readonly action: Shown;
  readonly key: Uint8Array;
  readonly before: Uint8Array | undefined;
  readonly after: Uint8Array | undefined;
}

/** The keys of a diff that have the same sign. */
interface Section {
  readonly action: Shown;
  readonly entries: Iterable<Entry>;
  readonly count: number;
  /** Keys beyond this number are only counted. */
  readonly limit: number;
}

export function showDiff(plan: Plan, options: DiffOptions, output: Output): void {
  for (const action of Object.keys(SIGNS) as Shown[]) {
    const usualLimit = action === "leased" ? LEASED_KEYS_SHOWN : KEYS_SHOWN;
    const limit = options.isComplete || output.isJson ? Infinity : usualLimit;
    showSection({ action, entries: entriesOf(plan, action), count: plan.counts[action], limit }, options, output);
  }
}

/** Prints the diff of `undelete`, which only creates keys. It is short and has no values, to leave room for who deleted them. */
export function showCreations(keys: Iterable<Version>, count: number, output: Output): void {
  const section: Section = { action: "create", entries: creationsOf(keys), count, limit: UNDELETED_KEYS_SHOWN };
  showSection(section, { isComplete: false, hasValues: false }, output);
}

function showSection(section: Section, options: DiffOptions, output: Output): void {
  const { action, count, limit } = section;
  const textOf = output.isJson ? jsonText : entryText;
  for (const batch of batchesOf(textsOf(section, (entry) => textOf(entry, options)))) output.lines(batch);
  if (count <= limit) return;

  const rest = `${counted(count - limit, "more key")} ${DESCRIPTIONS[action]}`;
  output.lines([`${SIGNS[action]} ... and ${rest}; --list shows every key`]);
}

function* textsOf({ entries, limit }: Section, textOf: (entry: Entry) => string): Generator<string> {
  let count = 0;
  for (const entry of entries) {
    if (count === limit) return;

    count++;
    yield textOf(entry);
  }
}

function* entriesOf(plan: Plan, action: Shown): Generator<Entry> {
  if (action === "create") return yield* creationsOf(plan.list(action));

  const replaced = plan.list("replaced");
  for (const { key, value } of plan.list(action)) {
    if (action === "update") yield { action, key, before: replaced.next().value!.value, after: value };
    else yield { action, key, before: action === "delete" ? value : undefined, after: undefined };
  }
}

function* creationsOf(keys: Iterable<Version>): Generator<Entry> {
  for (const { key, value } of keys) yield { action: "create", key, before: undefined, after: value };
}

function jsonText({ action, key, before, after }: Entry, { hasValues }: DiffOptions): string {
  return JSON.stringify({
    ...bytesJson("key", key),
    action,
    ...(hasValues && before && bytesJson("before", before)),
    ...(hasValues && after && bytesJson("after", after)),
  });
}

/** A backslash outside of quotes would look like an escape within the other value's quotes. */
function inlineTexts(values: readonly Uint8Array[]): string[] {
  const texts = values.map(displayText);
  const hasQuotes = texts.some((text) => text.startsWith('"'));
  return texts.map((text) => (hasQuotes && !text.startsWith('"') && text.includes("\\") ? quoted(text) : text));
}

function entryText({ action, key, before, after }: Entry, { hasValues, isComplete }: DiffOptions): string {
  const heading = `${SIGNS[action]} ${displayText(key)}`;
  const values = [before, after].filter((value) => value !== undefined);
  if (values.length === 0) return `${heading}  (${DESCRIPTIONS[action]})`;
  if (!hasValues) return heading;

  const fitsOneLine = values.every(({ length }) => length <= INLINE_BYTES_MAX);
  if (fitsOneLine) return `${heading}  ${inlineTexts(values).join(" -> ")}`;

  const isText = values.every((value) => isUtf8(value));
  if (!isText) return `${heading}  (binary, ${values.map(({ length }) => sizeText(length)).join(" -> ")})`;

  return [heading, ...changedLines(linesOf(before), linesOf(after), isComplete)].join("\n    ");
}

function linesOf(value: Uint8Array | undefined): string[] {
  return value === undefined ? [] : Buffer.from(value).toString().split("\n");
}

/** Formats all lines from the first difference to the last. */
function changedLines(before: readonly string[], after: readonly string[], isComplete: boolean): string[] {
  const start = sharedLength(before, after);
  const sharedAtEnd = sharedLength(before.slice(start).reverse(), after.slice(start).reverse());
  const column = Math.max(0, sharedLength(before[start] ?? "", after[start] ?? "") - CONTEXT_CHARACTERS);

  const format = (sign: string, all: readonly string[]): string[] => {
    const changed = all.slice(start, all.length - sharedAtEnd);
    return (isComplete ? changed : shortened(changed, column)).map((line) => `${sign} ${printable(line)}`);
  };
  return [...format("-", before), ...format("+", after)];
}

/** If the first line is long, it is shown from `column` on. */
function shortened(lines: readonly string[], column: number): string[] {
  const shown = lines.slice(0, LINES_SHOWN).map((line, i) => {
    const skipsBeginning = i === 0 && column > 0 && line.length > CHARACTERS_SHOWN;
    const rest = skipsBeginning ? `...${line.slice(column)}` : line;
    return rest.length > CHARACTERS_SHOWN ? `${rest.slice(0, CHARACTERS_SHOWN)}...` : rest;
  });

  const hiddenCount = lines.length - shown.length;
  return hiddenCount === 0 ? shown : [...shown, `... and ${counted(hiddenCount, "more line")}; --list shows all`];
}

function sharedLength(a: ArrayLike<string>, b: ArrayLike<string>): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}
