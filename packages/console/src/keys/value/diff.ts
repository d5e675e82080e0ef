/**
 * Lays out the minimal diff of two values for a side-by-side view. Very different texts would take too long, so beyond a
 * limit the whole differing part counts as replaced.
 */
import { diffArrays } from "diff";
import { countText } from "../../components/number-format.ts";

export interface Line {
  /** The line number, starting at 1. */
  readonly number: number;
  readonly text: string;
}

/** One row of a side-by-side diff; a side is null if it has no line there. */
export interface LinePair {
  readonly left: Line | null;
  readonly right: Line | null;
  readonly isSame: boolean;
}

/** A stretch of lines or characters that both sides have. */
interface Run {
  readonly aAt: number;
  readonly bAt: number;
  readonly length: number;
}

/** The maximum edit distance searched. The time grows with its square. */
const CHANGES_MAX = 1000;

export function compareLines(left: string, right: string): readonly LinePair[] {
  const a = linesOf(left);
  const b = linesOf(right);
  const { start, end } = sharedEnds(a, b);
  const runs = [
    { aAt: 0, bAt: 0, length: start },
    ...sharedRuns(a.slice(start, a.length - end), b.slice(start, b.length - end), start),
    { aAt: a.length - end, bAt: b.length - end, length: end },
  ];

  const pairs: LinePair[] = [];
  let i = 0;
  let j = 0;
  for (const { aAt, bAt, length } of runs) {
    while (i < aAt || j < bAt) {
      pairs.push({ left: i < aAt ? lineOf(a, i++) : null, right: j < bAt ? lineOf(b, j++) : null, isSame: false });
    }
    while (i < aAt + length) pairs.push({ left: lineOf(a, i++), right: lineOf(b, j++), isSame: true });
  }
  return pairs;
}

/** Splits a text into lines. An empty text has no lines. */
function linesOf(text: string): string[] {
  return text === "" ? [] : text.split("\n");
}

function lineOf(lines: readonly string[], index: number): Line {
  return { number: index + 1, text: lines[index]! };
}

/** Returns the runs in order, or none beyond the limit. Their positions count from `offset`. */
function sharedRuns(a: string[], b: string[], offset: number): Run[] {
  const runs: Run[] = [];
  let aAt = offset;
  let bAt = offset;
  for (const { added, removed, count } of diffArrays(a, b, { maxEditLength: CHANGES_MAX }) ?? []) {
    if (!added && !removed) runs.push({ aAt, bAt, length: count });
    if (!added) aAt += count;
    if (!removed) bAt += count;
  }
  return runs;
}

/** The number of context lines around a change. */
const AROUND = 3;

/** Collapses unchanged lines far from any change. A number represents that many hidden lines. */
export function foldSame(pairs: readonly LinePair[]): readonly (LinePair | number)[] {
  const shown = new Uint8Array(pairs.length);
  pairs.forEach(({ isSame }, i) => {
    if (!isSame) shown.fill(1, Math.max(0, i - AROUND), i + AROUND + 1);
  });
  const folded: (LinePair | number)[] = [];
  for (let i = 0; i < pairs.length;) {
    const next = shown.indexOf(1, i);
    const hidden = (next < 0 ? pairs.length : next) - i;
    // Do not collapse a single line, because the placeholder takes a line too.
    if (hidden > 1) folded.push(hidden);
    else folded.push(pairs[i]!);
    i += Math.max(hidden, 1);
  }
  return folded;
}

/** A stretch of a line, which is either changed or the same on both sides. */
export interface Piece {
  readonly left: string;
  readonly right: string;
  readonly isSame: boolean;
}

/** The number of unchanged characters that are shown on each side of a change. */
const AROUND_CHARACTERS = 200;
/** Changes with fewer unchanged characters between them are one piece. */
const APART_CHARACTERS = 40;

/** Splits two lines into pieces. Long unchanged pieces are shortened, and changed ones never. */
export function compareCharacters(left: string, right: string): readonly Piece[] {
  let { start, end } = sharedEnds(left, right);
  // Do not split a surrogate pair.
  if (/[\ud800-\udbff]/.test(left[start - 1] ?? "")) start--;
  if (/[\udc00-\udfff]/.test(left[left.length - end] ?? "")) end--;

  const a = [...left.slice(start, left.length - end)];
  const b = [...right.slice(start, right.length - end)];
  const isWorthSplitting = Math.min(a.length, b.length) > AROUND_CHARACTERS;
  const runs = isWorthSplitting ? sharedRuns(a, b, 0).filter(({ length }) => length >= APART_CHARACTERS) : [];

  const pieces = [samePiece(left.slice(0, start))];
  let aFrom = 0;
  let bFrom = 0;
  for (const { aAt, bAt, length } of [...runs, { aAt: a.length, bAt: b.length, length: 0 }]) {
    pieces.push({ left: a.slice(aFrom, aAt).join(""), right: b.slice(bFrom, bAt).join(""), isSame: false });
    pieces.push(samePiece(a.slice(aAt, aAt + length).join("")));
    aFrom = aAt + length;
    bFrom = bAt + length;
  }
  pieces.push(samePiece(left.slice(left.length - end)));
  return pieces.filter((piece) => piece.left !== "" || piece.right !== "");
}

function samePiece(whole: string): Piece {
  const hiddenCount = whole.length - 2 * AROUND_CHARACTERS;
  if (hiddenCount < AROUND_CHARACTERS) return { left: whole, right: whole, isSame: true };

  const fold = ` … ${countText(hiddenCount)} characters the same … `;
  const text = whole.slice(0, AROUND_CHARACTERS) + fold + whole.slice(-AROUND_CHARACTERS);
  return { left: text, right: text, isSame: true };
}

/** Pairs lines by their position, for lines that begin with their offset. */
export function compareInPlace(a: readonly string[], b: readonly string[]): readonly LinePair[] {
  return Array.from({ length: Math.max(a.length, b.length) }, (_, i) => ({
    left: i < a.length ? lineOf(a, i) : null,
    right: i < b.length ? lineOf(b, i) : null,
    isSame: a[i] === b[i],
  }));
}

/** Returns the lengths of the common prefix and the common suffix of two lines, or of two lists of lines. */
function sharedEnds(a: ArrayLike<string>, b: ArrayLike<string>): { readonly start: number; readonly end: number } {
  const shorter = Math.min(a.length, b.length);
  let start = 0;
  while (start < shorter && a[start] === b[start]) start++;
  let end = 0;
  while (end < shorter - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  return { start, end };
}

/** Says in a sentence how two binary values differ. */
export function differingBytes(left: Uint8Array, right: Uint8Array): string {
  const shorter = Math.min(left.length, right.length);
  let start = 0;
  while (start < shorter && left[start] === right[start]) start++;
  if (start === left.length && start === right.length) return "No byte differs.";
  let count = Math.abs(left.length - right.length);
  for (let i = start; i < shorter; i++) if (left[i] !== right[i]) count++;
  const bytes = count === 1 ? "1 byte differs" : `${countText(count)} bytes differ`;
  return `${bytes}, from byte ${countText(start)} on.`;
}
