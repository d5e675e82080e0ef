/**
 * Checks that closing a store releases every resource that depends on it: `node closing-process.ts ENDPOINT`. Each case
 * starts on "beforeExit", which Node emits when the event loop is empty. A leak keeps the process alive, and the last
 * name printed identifies the case.
 */
import { once } from "node:events";
import { ClosedError, connect, type Store } from "@quorate/client";
import * as recipes from "@quorate/client/recipes";

const [endpoint = ""] = process.argv.slice(2);

/** Operations that are still pending when the store closes. Each must settle, and may reject only with ClosedError. */
const pending: Promise<unknown>[] = [];
function hangs(waiting: Promise<unknown>): void {
  pending.push(
    waiting.catch((error: unknown) => {
      if (!(error instanceof ClosedError)) throw error;
    }),
  );
}

async function loop(news: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of news);
}

/** Resolves when `count` keys with `prefix` exist. A waiter's key is the only sign that it is waiting. */
async function standing(store: Store, prefix: string, count: number): Promise<void> {
  while ((await store.count(prefix)) < count);
}

const uses: Readonly<Record<string, (store: Store, name: string) => Promise<unknown>>> = {
  lease: (store) => store.lease({ ttl: "30s" }),
  watch: async (store) => hangs(loop(store.watch("a"))),
  async "watch that is connecting"(store) {
    hangs(loop(store.watch("a")));
    await new Promise(setImmediate);
  },
  replica: (store) => store.replica("a"),
  "changes of a replica": async (store) => hangs(loop((await store.replica("a")).changes())),
  async lock(store, name) {
    await recipes.lock(store, name);
    hangs(recipes.lock(store, name));
    await standing(store, `${name}/`, 2);
  },
  readLock: recipes.readLock,
  writeLock: recipes.writeLock,
  acquire: (store, name) => recipes.acquire(store, name, { permits: 2 }),
  async election(store, name) {
    const election = recipes.election(store, name);
    await election.campaign("me");
    hangs(election.campaign("me too"));
    hangs(loop(election.observe()));
    await standing(store, `${name}/`, 2);
  },
  async whileLeader(store, name) {
    await new Promise<void>((begun) => {
      const task = async ({ signal }: recipes.Leadership): Promise<void> => {
        begun();
        await once(signal, "abort");
      };
      hangs(recipes.whileLeader(store, name, task));
    });
  },
  async oncePer(store, name) {
    await new Promise<void>((begun) => {
      const work = async ({ signal }: recipes.Lock): Promise<void> => {
        begun();
        await once(signal, "abort");
      };
      hangs(recipes.oncePer(store, name, "1d", work));
    });
    hangs(recipes.oncePer(store, name, "1d", () => {}));
    await standing(store, `${name}/`, 2);
  },
  async barrier(store, name) {
    await recipes.barrier(store, name).hold();
    hangs(recipes.barrier(store, name).wait());
  },
  async doubleBarrier(store, name) {
    hangs(recipes.doubleBarrier(store, name, { count: 2 }).enter());
    await standing(store, name, 1);
  },
  async queue(store, name) {
    const jobs = recipes.queue(store, name);
    await jobs.add("one");
    await jobs.take();
    hangs(jobs.take());
    await standing(store, `__${name}/waiting/`, 1);
  },
  async "items of a queue"(store, name) {
    hangs(loop(recipes.priorityQueue(store, name).items()));
    await standing(store, `__${name}/waiting/`, 1);
  },
  counter: (store, name) => recipes.counter(store, name).add(),
  async featureFlags(store, name) {
    const flags = recipes.featureFlags(store, name, { dark: false });
    hangs(loop(flags.changes()));
    await flags.reach();
  },
  joinGroup: recipes.joinGroup,
  watchGroup: async (store, name) => hangs(loop((await recipes.watchGroup(store, name)).changes())),
  "registerService with a check": (store, name) =>
    recipes.registerService(store, name, { address: "a", check: () => true }),
  "registerService with a check that fails": (store, name) =>
    recipes.registerService(store, name, { address: "a", check: () => false }),
  watchService: recipes.watchService,
};

const names = Object.keys(uses);
process.on("beforeExit", () => {
  const name = names.shift();
  // Node emits the event again only if the loop has had work, and a case may end before it opens a socket.
  if (name !== undefined) setImmediate(() => void use(name));
});
process.on("exit", (code) => code === 0 && console.log("all have ended"));

async function use(name: string): Promise<void> {
  console.log(name);
  const store = connect(endpoint);
  await uses[name]!(store, name);
  await store.close();
  await Promise.all(pending.splice(0));
}
