/**
 * A program that checks every loop condition over a holder's state that the last release supports. It closes the store
 * or the holder (a lock, a lease or similar), and prints the loops that would keep running.
 * client-compatibility.test.ts compiles and runs it against the built package.
 */
import { ClosedError, connect, type LeaseState, type Store } from "@quorate/client";
import { acquire, election, joinGroup, lock, readLock, writeLock } from "@quorate/client/recipes";

interface Holder {
  readonly state: LeaseState;
  close(): Promise<void>;
}

const GOES_ON: Readonly<Record<string, (holder: Holder) => boolean>> = {
  "not lost": ({ state }) => state !== "lost",
  "neither lost nor closed": ({ state }) => state !== "lost" && state !== "closed",
  safe: ({ state }) => state === "safe",
  "a switch over all states"({ state }) {
    switch (state) {
      case "safe":
      case "jeopardy":
        return true;
      case "lost":
      case "closed":
        return false;
      default:
        return state satisfies never;
    }
  },
};

const HOLDERS: Readonly<Record<string, (store: Store, name: string) => Promise<Holder>>> = {
  lease: (store) => store.lease({ ttl: "60s" }),
  lock: (store, name) => lock(store, name, { ttl: "60s" }),
  "lock on a shared lease": async (store, name) => lock(store, name, { lease: await store.lease({ ttl: "60s" }) }),
  "read lock": (store, name) => readLock(store, name, { ttl: "60s" }),
  "write lock": (store, name) => writeLock(store, name, { ttl: "60s" }),
  permit: (store, name) => acquire(store, name, { permits: 2, ttl: "60s" }),
  leadership: (store, name) => election(store, name).campaign("me", { ttl: "60s" }),
  registration: (store, name) => joinGroup(store, name, { ttl: "60s" }),
  "registration on a shared lease": async (store, name) =>
    joinGroup(store, name, { lease: await store.lease({ ttl: "60s" }) }),
};

let count = 0;
for (const [kind, take] of Object.entries(HOLDERS)) {
  for (const closed of ["store", "holder"]) {
    const store = connect(process.argv[2]!);
    const holder = await take(store, `${process.pid}-${count++}`);
    const running = (): string[] => Object.keys(GOES_ON).filter((loop) => GOES_ON[loop]!(holder));
    if (!running().includes("not lost")) console.log(`${kind}: lost at once`);
    await (closed === "store" ? store : holder).close();
    for (const loop of running()) console.log(`${kind}, ${closed} closed: "${loop}" goes on`);
    await store.close();
  }
}

const store = connect(process.argv[2]!);
const { signal } = await lock(store, `${process.pid}-reason`);
await store.close();
console.log(`tried ${count}; the signal tells a close from a loss: ${signal.reason instanceof ClosedError}`);
