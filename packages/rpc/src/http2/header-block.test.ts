/** A fragmented header block must yield the same fields, errors and dynamic table as the unfragmented block. */
import assert from "node:assert/strict";
import test from "node:test";
import { HpackDecoder, HpackError } from "../hpack/decoder.ts";
import type { HeaderField } from "../hpack/header-field.ts";
import { resolveLimits } from "../limits.ts";
import { HeaderBlock } from "./header-block.ts";

const limits = resolveLimits({ maxHeaderListBytes: 100, maxHeaderBlockBytes: 4000 });

/** The block's fields, the state of the decoder's table afterwards, and the error if there is one. */
function decoded(pieces: readonly Buffer[]): string[] {
  const decoder = new HpackDecoder();
  const found: string[] = [];
  const sink = {
    field: ({ name, value }: HeaderField, listBytes: number): void => {
      found.push(`${name}: ${value} (${listBytes})`);
    },
  };
  try {
    if (pieces.length === 1) decoder.decode(pieces[0]!, 0, pieces[0]!.length, sink);
    else {
      const block = new HeaderBlock(decoder, limits);
      block.begin(1, true, 0, sink);
      for (const piece of pieces) assert.ok(block.receive(piece, 0, piece.length));
      block.finish();
      block.end();
      assert.equal(block.heldBytes, 0);
    }
  } catch (error) {
    assert.ok(error instanceof HpackError);
    return ["broken"];
  }
  return [...found, `${decoder.tableEntries} entries of ${decoder.tableSizeBytes} bytes`];
}

test("a block split anywhere decodes like the whole block", () => {
  const blocks = {
    "fields of all kinds":
      "828684418cf1e3c2e5f23a6ba0ab90f4ff400a637573746f6d2d6b65790d637573746f6d2d686561646572be0001610162",
    "two updates in front, a long integer": `203fe11f8640017a7f00${"79".repeat(127)}`,
    "updates alone": "203fe11f",
    "three updates": "20202086",
    "an update behind a field": "8620",
    "an index that is in no table": "86ff80ff01",
    "an integer without end": "86ff808080808001",
    "a string of more than 2 GiB": "0001617f8180808010",
    "a name cut short": "86400a6375",
    "a value cut short": "8640016105616161",
  };
  for (const [what, hex] of Object.entries(blocks)) {
    const whole = Buffer.from(hex, "hex");
    const expected = decoded([whole]);
    assert.deepEqual(decoded([...whole].map((byte) => Buffer.of(byte))), expected, `${what}, byte by byte`);
    for (let cut = 0; cut <= whole.length; cut++) {
      assert.deepEqual(decoded([whole.subarray(0, cut), whole.subarray(cut)]), expected, `${what}, cut at ${cut}`);
    }
  }
});

test("a value too long for any list is skipped and counted, and empties the table as it should", () => {
  const decoder = new HpackDecoder(300);
  const block = new HeaderBlock(decoder, limits);
  const found: string[] = [];
  block.begin(1, true, 0, { field: ({ name }, listBytes) => found.push(`${name} ${listBytes}`) });
  const value = Buffer.alloc(1000, "X");
  const pieces = [
    Buffer.from("4001610040016300", "hex"),
    Buffer.from([0x40, 1, 0x65, 0x7f, 0xe9, 0x06]),
    value.subarray(0, 999),
    Buffer.concat([value.subarray(999), Buffer.from([0x40, 1, 0x66, 1, 0x67])]),
  ];
  for (const piece of pieces) {
    assert.ok(block.receive(piece, 0, piece.length));
    assert.ok(block.heldBytes <= 1024);
  }
  block.finish();
  assert.deepEqual(found, ["a 33", "c 66", "e 1099", "f 1133"]);
  assert.deepEqual([decoder.tableEntries, decoder.tableSizeBytes], [1, 34], "only what came after it is left");
});
