/** The feature-flag demo: three shop servers, and visitors who load pages while the flag changes. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Store } from "@quorate/client";
import type { Stage } from "../stage.ts";
import { Visitors } from "./visitors.ts";

const SHOP = join(import.meta.dirname, "shop.ts");
const FLAG = "flags/newShop";

export async function show(stage: Stage): Promise<void> {
  const store = await stage.openStore();
  const first = stage.firstPort;
  const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${first + i}`);
  const servers = urls.map((_, i) => {
    const neighbour = urls[(i + 1) % urls.length]!;
    return stage.startServer(`server-${i + 1}`, SHOP, [String(first + i), neighbour]);
  });
  await Promise.all(servers);
  const visitors = new Visitors(urls, stage.signal);
  const look = async (): Promise<void> => {
    stage.say(`${await visitors.untilChanged()} of 100 visitors see the new shop`);
  };

  stage.say("the new shop for 25 % of the visitors");
  await store.put(FLAG, '{"value": true, "percent": 25}');
  await look();

  stage.say("somebody turns it on and off, fifty times");
  let isTurning = true;
  const turning = turnOnAndOff(store, stage.signal).finally(() => {
    isTurning = false;
  });
  const visiting = (async () => {
    while (isTurning) await visitors.visit();
  })();
  await Promise.all([turning, visiting]);
  stage.say(`${visitors.pageCount} pages so far, ${visitors.mixedCount} of them half old and half new`);

  stage.say("the new shop for 50 % of them");
  await store.put(FLAG, '{"value": true, "percent": 50}');
  await look();
  stage.say(`the shop: http://localhost:${first}/?user=mia`);
  stage.say(`the flag: ${stage.url}/ui/#/keys/${FLAG}`);
  for (;;) await look();
}

async function turnOnAndOff(store: Store, signal: AbortSignal): Promise<void> {
  for (let i = 0; i < 50; i++) {
    await store.put(FLAG, String(i % 2 === 0));
    await sleep(10, undefined, { signal });
  }
}
