import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { FlagValues } from "../../command-line/flags.ts";
import type { CtlCommand } from "../command.ts";
import type { Session } from "../session.ts";
import { get, put } from "./key-value.ts";

/** Runs a command interactively against an empty store, and returns the notices that it prints. */
async function remarks(
  command: CtlCommand,
  operands: readonly string[],
  given: readonly string[] = [],
): Promise<string> {
  const said: string[] = [];
  const session = {
    values: new FlagValues(command.flags!, new Map(given.map((name) => [name, "true"]))),
    io: { stdin: Readable.from([Buffer.from("typed")]) },
    call: async () => ({ kvs: [], count: 0 }),
    print: () => {},
    printer: { format: "simple" },
    notice: (text: string) => void said.push(text),
  };
  await command.run(session as unknown as Session, operands, null);
  return said.join("\n");
}

test("an interactive user gets notices about missing keys and about an unquoted multi-word value", async () => {
  assert.equal(await remarks(get, ["a"]), 'there is no key "a"; --prefix finds keys that begin with it');
  assert.equal(await remarks(get, ["a"], ["prefix"]), 'no key begins with "a"');
  assert.equal(await remarks(get, ["a", "b"]), "there are no keys in this range");
  assert.match(await remarks(put, ["a"]), /^type the value/);
  assert.equal(await remarks(put, ["a", "b"]), "");
  assert.match(await remarks(put, ["a", "b", "c"]), /^the value is "b" alone/);
});
