import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { isOneWriteLease } from "@quorate/api";
import { UnknownOutcomeError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { FlagValues } from "../../command/flags.ts";
import { readFlags } from "../../command/parser.ts";
import { GLOBAL_FLAGS } from "../../session/global-flags.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import { get, put } from "./key-value.ts";

/** Runs a command interactively against an empty store, and returns the notices that it prints. */
async function remarks(
  command: CtlCommand,
  operands: readonly string[],
  given: readonly string[] = [],
): Promise<string> {
  const said: string[] = [];
  const session = {
    values: new FlagValues(command.flags!, new Map(given.map((name) => [name, ["true"]]))),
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

/** Runs a command whose requests are answered by `call`, and returns the bytes that it writes past the printer. */
async function run(
  command: CtlCommand,
  line: string,
  call: (method: object, request: object) => object,
): Promise<Buffer> {
  const { values, operands } = readFlags([...command.flags!, ...GLOBAL_FLAGS], line.split(" "));
  const written: Uint8Array[] = [];
  const session = {
    values,
    io: { out: (bytes: Uint8Array) => written.push(bytes) },
    call: async (method: object, request: object) => call(method, request),
    print: () => {},
    printer: { format: "simple" },
  };
  await command.run(session as unknown as Session, operands, null);
  return Buffer.concat(written);
}

test("get --raw writes a value's bytes alone, and fails for a missing key but not for an empty value", async () => {
  for (const value of [Buffer.of(), Buffer.of(0, 0xff, 0x0a)]) {
    assert.deepEqual(await run(get, "k --raw", () => ({ kvs: [{ value }] })), value);
  }
  await assert.rejects(
    run(get, "k --raw", () => ({ kvs: [] })),
    { code: 1, message: 'there is no key "k"' },
  );
});

test("put --ttl attaches a new lease, rounded up to whole seconds", async () => {
  for (const [ttl, TTL] of Object.entries({ "30": 30, "1h30m": 5400, "2100ms": 3 })) {
    const requests: object[] = [];
    await run(put, `k v --ttl ${ttl}`, (_, request) => {
      requests.push(request);
      return { ID: 7n };
    });
    const { ID } = requests[0] as { ID: bigint };
    assert.ok(isOneWriteLease(ID));
    assert.deepEqual(requests, [
      { ID, TTL },
      { ...requests[1], lease: ID },
    ]);
  }
});

test("put --ttl keeps the lease of a put that may have been applied", async () => {
  const called: object[] = [];
  const running = run(put, "k v --ttl 30", (method) => {
    called.push(method);
    if (method === methods.put) throw new UnknownOutcomeError("lost", { code: "UNAVAILABLE", retryable: false });
    return { ID: 7n };
  });
  await assert.rejects(running, UnknownOutcomeError);
  assert.deepEqual(called, [methods.leaseGrant, methods.put]);
});

test("arguments that contradict --raw or --ttl are refused before any request", async () => {
  const noCall = (): never => assert.fail("a request was sent");
  for (const more of ["z", "--prefix", "--from-key", "--keys-only", "--count-only", "--hex", "-wjson"]) {
    await assert.rejects(run(get, `k --raw ${more}`, noCall), { code: 128, message: /--raw/ });
  }
  for (const ttl of ["", "0", "-5s", "soon", "5 --lease=1", "5 --ignore-lease"]) {
    await assert.rejects(run(put, `k v --ttl=${ttl}`, noCall), { code: 128, message: /--ttl/ });
  }
});
