/**
 * One client library under load, in a process of its own, so that the CPU time is that of the client alone:
 *
 *     node bench/load/client-process.ts quorate|etcd3 PORT put|get|watch        prints a {@link ClientLoad} as JSON
 *
 * tests/go/load.go does the same with etcd's Go client. "put" and "get" keep {@link IN_FLIGHT} calls under way on one connection.
 * "watch" reads the history of the first {@link EVENTS} of the bench's keys, which the server must have.
 */
import { bytes, connect, type Store } from "@quorate/client";
import { Etcd3 } from "etcd3";
import { sleep } from "./closed-loop.ts";

export type ClientWork = "put" | "get" | "watch";

export interface ClientLoad {
  /** The number of completed requests or received events. */
  readonly count: number;
  readonly cpuSeconds: number;
  readonly seconds: number;
}

const IN_FLIGHT = 100;
export const EVENTS = 200_000;
const KEY = "bench/client";
const WATCHED = "bench/key/";
const VALUE_BYTES = 256;
/**
 * The number of requests after which V8 has JIT-compiled the hot code. A slow server may not complete that many within
 * the longest warm-up.
 */
const WARMUP_CALLS = 40_000;
const WARMUP_MOST_MS = 15_000;
const MEASURE_MS = 4000;

interface Client {
  put(value: Buffer): Promise<unknown>;
  get(): Promise<Uint8Array | null | undefined>;
  /** Calls `seen` for each event since the store's first revision, until it returns false. */
  watch(seen: () => boolean): Promise<void>;
  close(): unknown;
}

function quorateClient(port: number): Client {
  const store: Store = connect(`http://127.0.0.1:${port}`);
  const key = store.key(KEY, bytes);
  return {
    put: (value) => key.put(value),
    get: async () => (await key.get()).value,
    async watch(seen) {
      for await (const _event of store.watch(WATCHED, { from: 1, codec: bytes })) if (!seen()) return;
    },
    close: () => store.close(),
  };
}

function etcd3Client(port: number): Client {
  const client = new Etcd3({ hosts: `http://127.0.0.1:${port}` });
  return {
    put: async (value) => await client.put(KEY).value(value),
    get: () => client.get(KEY).buffer(),
    async watch(seen) {
      const watcher = await client.watch().prefix(WATCHED).startRevision("1").create();
      await new Promise<void>((resolve) => watcher.on("put", () => seen() || resolve()));
      await watcher.cancel();
    },
    close: () => client.close(),
  };
}

/** Measures the work done after the warm-up. */
class Meter {
  #count = 0;
  #startedMs = performance.now();
  #startedCpu = process.cpuUsage();

  add(): void {
    this.#count++;
  }

  restart(): void {
    this.#count = 0;
    this.#startedMs = performance.now();
    this.#startedCpu = process.cpuUsage();
  }

  read(): ClientLoad {
    const { user, system } = process.cpuUsage(this.#startedCpu);
    return {
      count: this.#count,
      cpuSeconds: (user + system) / 1e6,
      seconds: (performance.now() - this.#startedMs) / 1000,
    };
  }
}

async function callsOf(call: () => Promise<unknown>): Promise<ClientLoad> {
  const meter = new Meter();
  let isOver = false;
  let answered = 0;
  const callers = Array.from({ length: IN_FLIGHT }, async () => {
    while (!isOver) {
      await call();
      meter.add();
      answered++;
    }
  });
  const beganMs = performance.now();
  while (answered < WARMUP_CALLS && performance.now() - beganMs < WARMUP_MOST_MS) await sleep(50);
  meter.restart();
  await sleep(MEASURE_MS);
  const load = meter.read();
  isOver = true;
  await Promise.all(callers);
  return load;
}

/** Measures the watch event rate. The first fifth of the events is the warm-up. */
async function eventsOf(client: Client): Promise<ClientLoad> {
  const meter = new Meter();
  let events = 0;
  await client.watch(() => {
    if (++events === EVENTS / 5) meter.restart();
    else meter.add();
    return events < EVENTS;
  });
  return meter.read();
}

if (process.argv[1] === import.meta.filename) {
  const [name, port, work] = process.argv.slice(2) as [string, string, ClientWork];
  const client = name === "quorate" ? quorateClient(Number(port)) : etcd3Client(Number(port));
  const value = Buffer.alloc(VALUE_BYTES, "v");
  await client.put(value);
  const load =
    work === "watch" ? await eventsOf(client) : await callsOf(work === "put" ? () => client.put(value) : client.get);
  console.log(JSON.stringify(load));
  await client.close();
}
