import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { Method } from "./cluster/rpc-methods.ts";
import type { ClientCore } from "./core.ts";
import { TimeoutError, UnknownOutcomeError } from "./errors.ts";
import { Key } from "./key.ts";
import { text } from "./keys/codec.ts";
import { KeySpace } from "./keys/key-space.ts";
import { ContendedStore } from "./testing/fake-store.ts";

/** Returns a key in a fake store whose transactions are handled by `transact`. */
function keyWith(platform: ManualPlatform, transact: () => object): Key<string> {
  const revision = 5;
  const kv = {
    key: Buffer.from("a"),
    value: Buffer.from("x"),
    createRevision: 1,
    modRevision: 3,
    version: 1,
    lease: 0n,
  };
  const cluster = {
    platform: { clock: platform, timers: platform, random: new SeededRandom(3) },
    timeoutMs: 1000,
    call: async ({ path }: Method<object, object>) =>
      path.endsWith("/Range") ? { header: { revision }, kvs: [kv] } : { header: { revision }, ...transact() },
  };
  return new Key({ cluster } as unknown as ClientCore, new KeySpace(""), "a", text);
}

test("an update with an unknown outcome reports it, and is not retried", async () => {
  let writes = 0;
  const key = keyWith(new ManualPlatform(), () => {
    writes++;
    throw new UnknownOutcomeError("lost", { code: "UNAVAILABLE" });
  });
  await assert.rejects(
    key.update((value) => `${value}!`),
    UnknownOutcomeError,
  );
  assert.equal(writes, 1);
});

test("an update that always conflicts backs off until it times out", async () => {
  const platform = new ManualPlatform();
  let losses = 0;
  const key = keyWith(platform, () => {
    losses++;
    return { succeeded: false, responses: [{ responseRange: { kvs: [] } }] };
  });
  let isOver = false;
  const update = assert
    .rejects(
      key.update((value) => `${value}!`, { initial: "x" }),
      (error: Error) =>
        error instanceof TimeoutError && /others have changed the key "a" \d+ times/.test(error.message),
    )
    .finally(() => {
      isOver = true;
    });
  while (!isOver) {
    for (let i = 0; i < 20; i++) await null;
    platform.pass(1);
  }
  await update;
  assert.ok(losses > 5 && losses < 200, `${losses} attempts in a second`);
});

test("no program starves when several update one key continuously", async () => {
  const store = new ContendedStore();
  const counts = [0, 0, 0, 0];
  const changeForever = async (i: number): Promise<never> => {
    const key = store.connected().key("a");
    for (;;) {
      await key.update((value) => String(Number(value) + 1), { initial: "0" });
      counts[i]!++;
    }
  };
  for (const i of counts.keys()) void changeForever(i);
  await store.passes(500);
  assert.ok(Math.min(...counts) > 0.5 * Math.max(...counts), `${counts}`);
});
