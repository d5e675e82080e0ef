import assert from "node:assert/strict";
import { test } from "node:test";
import type { Init, TxnRequest } from "@quorate/api/messages";
import { AccessError } from "../errors.ts";
import { ContendedStore } from "../testing/fake-store.ts";
import { counter } from "./counter.ts";

test("no process starves when several add to one counter continuously", async () => {
  const store = new ContendedStore();
  const counts = [0, 0, 0, 0];
  const sums = new Set<number>();
  const add = async (i: number): Promise<never> => {
    const tickets = counter(store.connected(), "tickets");
    for (;;) {
      sums.add(await tickets.add());
      counts[i]!++;
    }
  };
  for (const i of counts.keys()) void add(i);
  await store.passes(2000);
  assert.ok(Math.min(...counts) > 0.1 * Math.max(...counts), `${counts}`);
  assert.equal(
    sums.size,
    counts.reduce((all, count) => all + count),
    "no sum was given twice",
  );
});

test("write permission on the counter and the keys below it suffices", async () => {
  const contended = new ContendedStore();
  const store = contended.connected();
  const { cluster } = store.core;
  const { call } = cluster;
  const written: string[] = [];
  const guarded = async (method: object, request: Init<TxnRequest>): Promise<unknown> => {
    const keys = (request.success ?? []).map(({ requestPut }) => String(requestPut!.key));
    if (keys.some((key) => !key.startsWith("tickets"))) throw new AccessError("no", { code: "PERMISSION_DENIED" });
    written.push(...keys);
    return call(method as never, request as never);
  };
  Object.assign(cluster, { call: guarded });
  const sum = counter(store, "tickets").add();
  await contended.passes(100);
  assert.equal(await sum, 1);
  assert.deepEqual(written, ["tickets", "tickets/last"]);
});
