/** Quorate's row of ../client-matrix.ts. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@quorate/client";

const endpoints = process.argv[2]!.split(",");
const prefix = process.argv[3]!;
console.log("loaded");
await once(process.stdin, "data");

const store = connect(endpoints, { discover: false, timeout: "30s" });
const lease = await store.lease({ ttl: "20s" });
await store.put(`${prefix}/leader`, "a", { lease });

async function watch(): Promise<void> {
  for await (const _ of store.watch(`${prefix}/config`)) console.log("saw");
}
watch().catch((error: Error) => console.log("error", error.message));

for (;;) {
  try {
    await store.put(`${prefix}/written`, "", { timeout: "3s" });
    console.log("wrote");
  } catch (error) {
    console.log("failed", (error as Error).message);
  }
  if (lease.state === "lost") console.log("lost");
  await sleep(300);
}
