import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { compareCharacters, compareLines, differingBytes, foldSame, type LinePair } from "./diff.ts";

function drawn(pairs: readonly (LinePair | number)[]): string[] {
  return pairs.map((pair) => {
    if (typeof pair === "number") return `… ${pair}`;
    const { left, right, isSame } = pair;
    return isSame ? `${left!.text}` : `${left?.text ?? ""} > ${right?.text ?? ""}`;
  });
}

/** A deterministic pseudo-random number generator. */
function* numbers(seed: number): Generator<number> {
  for (let state = seed; ; yield state >>> 16) state = (Math.imul(state, 1103515245) + 12345) & 0x7fffffff;
}

describe("two texts side by side", () => {
  it("differ by the fewest lines", () => {
    assert.deepEqual(drawn(compareLines("a\nb\nc\nd", "a\nc\nx\nd")), ["a", "b > ", "c", " > x", "d"]);
    assert.deepEqual(drawn(compareLines("a\nb", "a\nc")), ["a", "b > c"]);
    assert.deepEqual(drawn(compareLines("same", "same")), ["same"]);
    assert.deepEqual(drawn(compareLines("", "a\n")), [" > a", " > "]);
  });

  it("hold every line of both, once and in order, and the same lines beside each other", () => {
    const random = numbers(7);
    const next = (below: number): number => random.next().value! % below;
    for (let round = 0; round < 300; round++) {
      const text = (): string => Array.from({ length: next(12) }, () => "abc"[next(3)]).join("\n");
      const [left, right] = [text(), text()];
      const pairs = compareLines(left, right);
      const side = (lines: readonly LinePair["left"][]): string => {
        const present = lines.filter((line) => line !== null);
        assert.deepEqual(
          present.map(({ number }) => number),
          present.map((_, i) => i + 1),
        );
        return present.map((line) => line.text).join("\n");
      };
      assert.equal(side(pairs.map((pair) => pair.left)), left);
      assert.equal(side(pairs.map((pair) => pair.right)), right);
      for (const pair of pairs) if (pair.isSame) assert.equal(pair.left!.text, pair.right!.text);
      const same = pairs.filter(({ isSame }) => isSame).length;
      assert.equal(same, longestShared(linesOf(left), linesOf(right)), JSON.stringify([left, right]));
    }
  });

  it("may have nothing in common", () => {
    const lines = (mark: string): string => Array.from({ length: 20_000 }, (_, i) => `${mark}${i}`).join("\n");
    const pairs = compareLines(lines("a"), lines("b"));
    assert.equal(pairs.length, 20_000);
    assert.ok(pairs.every(({ isSame }) => !isSame));
  });

  it("leave out what is far from any change", () => {
    const left = Array.from({ length: 20 }, (_, i) => `${i}`);
    const right = left.with(10, "x").join("\n");
    assert.equal(drawn(foldSame(compareLines("0\n1\n2\n3\n4", "0\n1\n2\n3\nx")))[0], "0");
    const folded = drawn(foldSame(compareLines(left.join("\n"), right)));
    assert.deepEqual(folded, ["… 7", "7", "8", "9", "10 > x", "11", "12", "13", "… 6"]);
  });

  it("say which part of a line differs, in whole characters", () => {
    assert.deepEqual(changesOf("port: 80", "port: 8080"), [" > 80"]);
    assert.deepEqual(changesOf("a 1 b", "a 22 b"), ["1 > 22"]);
    assert.deepEqual(changesOf("\u{1f600}", "\u{1f601}"), ["\u{1f600} > \u{1f601}"]);
  });

  it("show every change in a long line, and fold only what is the same", () => {
    const same = "x".repeat(3000);
    const [left, right] = [`1${same}2${same}3`, `7${same}88${same}`];
    assert.deepEqual(changesOf(left, right), ["1 > 7", "2 > 88", "3 > "]);
    assert.match(compareCharacters(left, right)[1]!.left, /^x{200} … 2,600 characters the same … x{200}$/);

    const [before, after] = ["a".repeat(5000), "b".repeat(5000)];
    assert.deepEqual(changesOf(before, after), [`${before} > ${after}`]);
  });
});

describe("two values of bytes", () => {
  it("differ by a number of bytes", () => {
    const bytes = new Uint8Array(100);
    assert.equal(differingBytes(bytes, bytes.with(40, 1)), "1 byte differs, from byte 40 on.");
    assert.equal(differingBytes(bytes, bytes.slice(0, 90)), "10 bytes differ, from byte 90 on.");
    assert.equal(differingBytes(bytes, bytes), "No byte differs.");
  });
});

function changesOf(left: string, right: string): string[] {
  const changed = compareCharacters(left, right).filter(({ isSame }) => !isSame);
  return changed.map((piece) => `${piece.left} > ${piece.right}`);
}

function linesOf(text: string): string[] {
  return text === "" ? [] : text.split("\n");
}

/** The length of the longest common subsequence, the plain way. */
function longestShared(a: readonly string[], b: readonly string[]): number {
  let above = new Array<number>(b.length + 1).fill(0);
  for (const line of a) {
    const row = [0];
    for (const [j, other] of b.entries()) row.push(line === other ? above[j]! + 1 : Math.max(above[j + 1]!, row[j]!));
    above = row;
  }
  return above.at(-1)!;
}
