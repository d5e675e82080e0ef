/**
 * Computes a minimal line diff (Myers, "An O(ND) Difference Algorithm and Its Variations", 1986). Very different texts
 * would take too long, so beyond a limit the whole differing part counts as replaced.
 */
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

/** The maximum edit distance searched. Memory grows with its square: 4 MB at this value. */
const CHANGES_MAX = 1000;

export function compareLines(left: string, right: string): readonly LinePair[] {
  const a = linesOf(left);
  const b = linesOf(right);
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  let aEnd = a.length;
  let bEnd = b.length;
  while (aEnd > start && bEnd > start && a[aEnd - 1] === b[bEnd - 1]) {
    aEnd--;
    bEnd--;
  }
  const pairs: LinePair[] = [];
  let i = 0;
  let j = 0;
  const addSame = (until: number): void => {
    for (; i < until; i++, j++) pairs.push({ left: lineOf(a, i), right: lineOf(b, j), isSame: true });
  };
  const addChanged = (aUntil: number, bUntil: number): void => {
    while (i < aUntil || j < bUntil) {
      const pair = {
        left: i < aUntil ? lineOf(a, i++) : null,
        right: j < bUntil ? lineOf(b, j++) : null,
        isSame: false,
      };
      pairs.push(pair);
    }
  };
  for (const [aAt, bAt] of sharedLines(a.slice(start, aEnd), b.slice(start, bEnd))) {
    if (i < start) addSame(start);
    addChanged(start + aAt, start + bAt);
    addSame(start + aAt + 1);
  }
  if (i < start) addSame(start);
  addChanged(aEnd, bEnd);
  addSame(a.length);
  return pairs;
}

/** Splits a text into lines. An empty text has no lines. */
function linesOf(text: string): string[] {
  return text === "" ? [] : text.split("\n");
}

function lineOf(lines: readonly string[], index: number): Line {
  return { number: index + 1, text: lines[index]! };
}

/** Returns the index pairs of the unchanged lines, in order. */
function sharedLines(a: readonly string[], b: readonly string[]): [number, number][] {
  const most = Math.min(a.length + b.length, CHANGES_MAX);
  // `reached` has one entry per diagonal of Myers' edit graph: the furthest index in `a` reached on that diagonal. A
  // diagonal's number is the index in `a` minus the index in `b`. Diagonal 0 is stored at `middle`.
  const middle = most + 1;
  const reached = new Int32Array(2 * most + 3);
  const steps: Int32Array[] = [];
  for (let changes = 0; changes <= most; changes++) {
    steps.push(reached.slice(middle - changes - 1, middle + changes + 2));
    for (let diagonal = -changes; diagonal <= changes; diagonal += 2) {
      const at = middle + diagonal;
      const isAdded = diagonal === -changes || (diagonal !== changes && reached[at - 1]! < reached[at + 1]!);
      let x = isAdded ? reached[at + 1]! : reached[at - 1]! + 1;
      while (x < a.length && x - diagonal < b.length && a[x] === b[x - diagonal]) x++;
      reached[at] = x;
      if (x >= a.length && x - diagonal >= b.length) return backtrack(steps, a.length, b.length);
    }
  }
  return [];
}

/** Traces the recorded steps of Myers' algorithm backward, from the end of both texts, to find the unchanged lines. */
function backtrack(steps: readonly Int32Array[], aLength: number, bLength: number): [number, number][] {
  const shared: [number, number][] = [];
  let x = aLength;
  let y = bLength;
  for (let changes = steps.length - 1; changes >= 0; changes--) {
    const reached = steps[changes]!;
    const at = changes + 1 + x - y;
    const diagonal = x - y;
    const isAdded = diagonal === -changes || (diagonal !== changes && reached[at - 1]! < reached[at + 1]!);
    const beforeX = changes === 0 ? 0 : isAdded ? reached[at + 1]! : reached[at - 1]!;
    const beforeY = changes === 0 ? 0 : beforeX - (isAdded ? diagonal + 1 : diagonal - 1);
    while (x > beforeX && y > beforeY) shared.push([--x, --y]);
    x = beforeX;
    y = beforeY;
  }
  return shared.reverse();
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
  const { start, end } = sharedEnds(left, right);
  const a = [...left.slice(start, left.length - end)];
  const b = [...right.slice(start, right.length - end)];
  const isWorthSplitting = Math.min(a.length, b.length) > AROUND_CHARACTERS;
  const runs = isWorthSplitting ? sharedRuns(a, b).filter(({ length }) => length >= APART_CHARACTERS) : [];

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

/** Returns the stretches that both sides have, in order. */
function sharedRuns(a: readonly string[], b: readonly string[]): { aAt: number; bAt: number; length: number }[] {
  const runs: { aAt: number; bAt: number; length: number }[] = [];
  for (const [aAt, bAt] of sharedLines(a, b)) {
    const last = runs.at(-1);
    const continuesLast = last !== undefined && last.aAt + last.length === aAt && last.bAt + last.length === bAt;
    if (continuesLast) last.length++;
    else runs.push({ aAt, bAt, length: 1 });
  }
  return runs;
}

/** Pairs lines by their position, for lines that begin with their offset. */
export function compareInPlace(a: readonly string[], b: readonly string[]): readonly LinePair[] {
  return Array.from({ length: Math.max(a.length, b.length) }, (_, i) => ({
    left: i < a.length ? lineOf(a, i) : null,
    right: i < b.length ? lineOf(b, i) : null,
    isSame: a[i] === b[i],
  }));
}

/** Returns the lengths of the common prefix and the common suffix of two lines. */
function sharedEnds(a: string, b: string): { readonly start: number; readonly end: number } {
  const shorter = Math.min(a.length, b.length);
  let start = 0;
  while (start < shorter && a[start] === b[start]) start++;
  let end = 0;
  while (end < shorter - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  // Do not split a surrogate pair.
  if (/[\ud800-\udbff]/.test(a[start - 1] ?? "")) start--;
  if (/[\udc00-\udfff]/.test(a[a.length - end] ?? "")) end--;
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
