import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { barrier, counter, featureFlags, lock, queue, whileLeader } from "../recipes/index.ts";
import { storeOn } from "../store.ts";
import { FakePlatform } from "../testing/fake-members.ts";
import { pause } from "./abortable-wait.ts";
import { Cluster } from "./cluster.ts";
import { readEndpoints } from "./endpoints.ts";

test("a shared signal has one listener, and none after its last user finishes", async () => {
  const platform = new FakePlatform();
  const endpoints = readEndpoints("http://nobody:2379");
  const store = storeOn(new Cluster(platform, { endpoints, user: null, discovers: false, timeoutMs: 10_000 }));
  const controller = new AbortController();
  const { signal } = controller;
  const waiting = Array.from({ length: 4 }, () => [
    store.watch("a", { signal }).next(),
    store.watch("a").started({ signal }),
    store.replica("a", { signal }),
    store.get("a", { signal }),
    pause(platform, 1000, signal).then(() => Promise.reject(signal.reason)),
    lock(store, "a", { signal }),
    whileLeader(store, "a", () => {}, { signal }),
    barrier(store, "a").wait({ signal }),
    counter(store, "a").add(1, { signal }),
    queue(store, "a").take({ signal }),
  ]).flat();
  featureFlags(store, "a", { b: true }, { signal });
  assert.equal(getEventListeners(signal, "abort").length, 1);
  assert.equal(getEventListeners(store.core.cluster.closing, "abort").length, 1);
  const reason = new Error("enough");
  controller.abort(reason);
  for (const each of waiting) await assert.rejects(each, reason);
  assert.equal(getEventListeners(signal, "abort").length, 0);
  store.close();
});
