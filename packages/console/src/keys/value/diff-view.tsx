/** A side-by-side diff of two values. On narrow screens the two sides are interleaved line by line. It folds only what is the same. */

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Button } from "../../components/controls.tsx";
import { countText } from "../../components/number-format.ts";
import {
  compareCharacters,
  compareInPlace,
  compareLines,
  differingBytes,
  foldSame,
  type Line,
  type LinePair,
} from "./diff.ts";
import { hexLines, isCompactJson, layOutJson, readValue } from "./value.ts";

/** The number of diff rows rendered initially, and added each time the user asks for more. */
const ROWS = 300;
/** The line length above which a JSON value is pretty-printed before it is compared. */
const LONG_LINE = 80;
const BYTES_PER_LINE = 8;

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

  const unseenCount = rows.slice(count).filter((row) => typeof row !== "number" && !row.isSame).length;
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
      {unseenCount > 0 && (
        <Button
          text={`Show more changed lines (${countText(unseenCount)})`}
          onClick={() => setCount(count + 4 * ROWS)}
        />
      )}
    </div>
  );
}

function Pair({ left, right, isSame }: LinePair) {
  const pieces = useMemo(() => compareCharacters(left?.text ?? "", right?.text ?? ""), [left, right]);
  const isMarked = left !== null && right !== null;
  const contentsOf = (side: "left" | "right") =>
    pieces.map((piece) => (piece.isSame || !isMarked ? piece[side] : <mark>{piece[side]}</mark>));
  return (
    <div class={`difference-pair ${isSame ? "same" : ""}`}>
      <Side line={left} change={isSame ? null : "removed"}>
        {contentsOf("left")}
      </Side>
      <Side line={right} change={isSame ? null : "added"}>
        {contentsOf("right")}
      </Side>
    </div>
  );
}

interface SideProps {
  readonly line: Line | null;
  readonly change: "removed" | "added" | null;
  readonly children: ComponentChildren;
}

function Side({ line, change, children }: SideProps) {
  if (line === null) return <div class="difference-side none" />;
  return (
    <div class={`difference-side ${change ?? ""}`}>
      <span class="difference-number">{line.number}</span>
      <span class="difference-sign">{change === null ? " " : change === "removed" ? "−" : "+"}</span>
      <span class="difference-line">{children}</span>
    </div>
  );
}

function compare(left: Uint8Array, right: Uint8Array): Comparison {
  const [a, b] = [readValue(left), readValue(right)];
  if (a.text === null || b.text === null) {
    const pairs = compareInPlace(hexLines(left, BYTES_PER_LINE), hexLines(right, BYTES_PER_LINE));
    return { note: differingBytes(left, right), rows: foldSame(pairs) };
  }

  // The layout discards white space, so it would hide changes of JSON that has any.
  const isLongJson = a.kind === "json" && b.kind === "json" && Math.max(a.text.length, b.text.length) > LONG_LINE;
  if (isLongJson && isCompactJson(a.text) && isCompactJson(b.text) && a.text !== b.text) {
    const pairs = compareLines(layOutJson(a.text), layOutJson(b.text));
    return { note: "The JSON is laid out in lines here, to compare it.", rows: foldSame(pairs) };
  }
  return { note: null, rows: foldSame(compareLines(a.text, b.text)) };
}
