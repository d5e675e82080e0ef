/** A side-by-side diff of two values. On narrow screens the two sides are interleaved line by line. */

import { useMemo, useState } from "preact/hooks";
import { Button } from "../../components/controls.tsx";
import { countText } from "../../components/number-format.ts";
import { compareLines, differingBytes, foldSame, type Line, type LinePair, sharedEnds } from "./diff.ts";
import { hexLines, layOutJson, readValue } from "./value.ts";

/** The number of diff rows rendered initially, and added each time the user asks for more. */
const ROWS = 300;
/** The maximum displayed length of a line. A longer line is truncated to the changed part and some context. */
const LINE_CHARACTERS = 2000;
const AROUND_CHARACTERS = 200;
/** The number of bytes of two binary values that are compared as hex dumps, starting at the first difference. */
const BYTES = 2048;
/** The line length above which a JSON value is pretty-printed before it is compared. */
const LONG_LINE = 80;

interface DiffViewProps {
  readonly left: Uint8Array;
  readonly right: Uint8Array;
  readonly leftTitle: string;
  readonly rightTitle: string;
}

interface Comparison {
  readonly note: string | null;
  readonly rows: readonly (LinePair | number)[];
}

export function DiffView({ left, right, leftTitle, rightTitle }: DiffViewProps) {
  const { note, rows } = useMemo(() => compare(left, right), [left, right]);
  const [count, setCount] = useState(ROWS);
  const isSame = rows.every((row) => typeof row === "number" || row.isSame);
  if (isSame) return <p class="empty">{note ?? "Both are the same."}</p>;
  return (
    <div class="difference">
      {note !== null && <p class="faint">{note}</p>}
      <div class="difference-head">
        <span>− {leftTitle}</span>
        <span>+ {rightTitle}</span>
      </div>
      <div class="difference-rows">
        {rows.slice(0, count).map((row) =>
          typeof row === "number" ? (
            <div class="difference-folded">
              {countText(row)} {row === 1 ? "line" : "lines"} the same
            </div>
          ) : (
            <Pair {...row} />
          ),
        )}
      </div>
      {rows.length > count && (
        <Button text={`Show more of ${countText(rows.length)} lines`} onClick={() => setCount(count + 4 * ROWS)} />
      )}
    </div>
  );
}

function Pair({ left, right, isSame }: LinePair) {
  const ends = left === null || right === null || isSame ? null : sharedEnds(left.text, right.text);
  return (
    <div class={`difference-pair ${isSame ? "same" : ""}`}>
      <Side line={left} ends={ends} change={isSame ? null : "removed"} />
      <Side line={right} ends={ends} change={isSame ? null : "added"} />
    </div>
  );
}

interface SideProps {
  readonly line: Line | null;
  /** The lengths of the prefix and suffix that this line shares with the opposite line. */
  readonly ends: { readonly start: number; readonly end: number } | null;
  readonly change: "removed" | "added" | null;
}

function Side({ line, ends, change }: SideProps) {
  if (line === null) return <div class="difference-side none" />;
  const { number, text } = line;
  const { start, end } = ends ?? { start: 0, end: 0 };
  const from = text.length > LINE_CHARACTERS ? Math.max(0, start - AROUND_CHARACTERS) : 0;
  const to = text.length > LINE_CHARACTERS ? Math.min(text.length, from + LINE_CHARACTERS) : text.length;
  const middleEnd = Math.max(start, text.length - end);
  return (
    <div class={`difference-side ${change ?? ""}`}>
      <span class="difference-number">{number}</span>
      <span class="difference-sign">{change === null ? " " : change === "removed" ? "−" : "+"}</span>
      <span class="difference-line">
        {from > 0 && "…"}
        {ends === null ? (
          text.slice(from, to)
        ) : (
          <>
            {text.slice(from, start)}
            <mark>{text.slice(start, Math.min(middleEnd, to))}</mark>
            {text.slice(middleEnd, to)}
          </>
        )}
        {to < text.length && "…"}
      </span>
    </div>
  );
}

function compare(left: Uint8Array, right: Uint8Array): Comparison {
  const [a, b] = [readValue(left), readValue(right)];
  if (a.text === null || b.text === null) {
    const { sentence, first } = differingBytes(left, right);
    const lines = (value: Uint8Array): string => hexLines(value.subarray(first, first + BYTES), 8, first).join("\n");
    return { note: sentence, rows: foldSame(compareLines(lines(left), lines(right))) };
  }
  const hasLongLines = [a.text, b.text].some((text) => text.split("\n").some(({ length }) => length > LONG_LINE));
  if (hasLongLines && a.kind === "json" && b.kind === "json") {
    const pairs = compareLines(layOutJson(a.text), layOutJson(b.text));
    if (pairs.some(({ isSame }) => !isSame)) {
      return { note: "The JSON is laid out in lines here, to compare it.", rows: foldSame(pairs) };
    }
  }
  return { note: null, rows: foldSame(compareLines(a.text, b.text)) };
}
