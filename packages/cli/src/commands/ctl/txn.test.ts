import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { FlagValues } from "../../command/flags.ts";
import type { Session } from "../../session/session.ts";
import { comparisonOf, txn } from "./txn.ts";

/** Returns how many compares, success requests and failure requests the command parses from `input`. */
async function countsOf(input: string | Buffer): Promise<readonly number[]> {
  let counts: readonly number[] = [];
  const session = {
    call: async (_: unknown, { compare, success, failure }: Record<string, readonly unknown[]>) => {
      counts = [compare!.length, success!.length, failure!.length];
      return { succeeded: true, responses: [] };
    },
    print: () => {},
    values: new FlagValues(txn.flags!, new Map()),
    io: { stdin: Readable.from([Buffer.from(input)]), err: () => {} },
    connect: async () => {},
    notice: () => {},
  };
  await txn.run(session as unknown as Session, [], null);
  return counts;
}

test("a transaction file may lack trailing blank lines, and may start with a byte order mark", async () => {
  const file = 'mod("a") > "0"\n\nput a 1\n\nput a 2\nput b 2\n\n';
  const alike = [file, file.slice(0, -1), file.slice(0, -2), `\ufeff${file}`, file.replaceAll("\n", "\r\n").trimEnd()];
  for (const input of alike) assert.deepEqual(await countsOf(input), [1, 1, 2], JSON.stringify(input));
  assert.deepEqual(await countsOf('mod("a") > "0"\n\nput a 1\n\n'), [1, 1, 0]);
});

test("a transaction file in UTF-16 is refused with the cause", async () => {
  await assert.rejects(countsOf(Buffer.from("\ufeff\r\nput a 1\r\n\r\n", "utf16le")), /is UTF-16; save it as UTF-8/);
});

test("a transaction that is truncated before its failure requests is not executed", async () => {
  await assert.rejects(
    countsOf('mod("a") > "0"\n\nput a 1\nput b 2'),
    /EOF: an empty line has to end the success requests/,
  );
  await assert.rejects(countsOf('mod("a") > "0"'), /end the compares/);
});

const key = Buffer.from("k");

test("a comparison accepts the long and short names of its target", () => {
  assert.deepEqual(comparisonOf('ver("k") = "3"'), { target: 0, version: 3, result: 0, key });
  assert.deepEqual(comparisonOf('create("k") > "0"'), { target: 1, createRevision: 0, result: 1, key });
  assert.deepEqual(comparisonOf('m("k") < "7"'), { target: 2, modRevision: 7, result: 2, key });
  assert.deepEqual(comparisonOf('val("k") != "a b"'), { target: 3, value: Buffer.from("a b"), result: 3, key });
  assert.deepEqual(comparisonOf('lease("k") = "1f"'), { target: 4, lease: 31n, result: 0, key });
});

test("a revision beyond the safe integer range is clamped", () => {
  assert.equal(comparisonOf('mod("k") < "9223372036854775807"').modRevision, Number.MAX_SAFE_INTEGER);
});

test("the error for a malformed comparison shows the part that could be parsed", () => {
  const refusals: Readonly<Record<string, string>> = {
    nothing: "malformed comparison: nothing",
    'ver("k")= "0"': 'malformed comparison: ver("k")= "0"; got ver("k")  ""',
    'ver("k") = 0': 'malformed comparison: ver("k") = 0; got ver("k") = ""',
    'size("k") = "0"': 'malformed comparison: size("k") = "0" (unknown target size)',
    'ver("k") == "0"': 'malformed comparison: ver("k") == "0" (unknown operator ==)',
    'ver("k") = "x"': 'invalid txn compare request: ver("k") = "x"',
  };
  for (const [line, message] of Object.entries(refusals)) assert.throws(() => comparisonOf(line), { message });
});
