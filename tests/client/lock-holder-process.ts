/**
 * A lock holder for a test to pause: node lock-holder-process.ts ENDPOINTS NAME. For each line on stdin, it prints
 * whether it believes that it still holds the lock, and whether a write guarded by the lock succeeds.
 */
import { createInterface } from "node:readline";
import { connect, put } from "@quorate/client";
import { lock } from "@quorate/client/recipes";

const [endpoints = "", name = ""] = process.argv.slice(2);
const store = connect(endpoints);
const held = await lock(store, name, { ttl: "2s" });
console.log("holds", held.token);
for await (const _line of createInterface({ input: process.stdin })) {
  console.log(held.signal.aborted ? "lost" : "believes");
  const { succeeded } = await store.txn().if(held.held).then(put("guarded", "the holder's")).commit();
  console.log(succeeded ? "written" : "refused");
}
await held.close();
await store.close();
