/**
 * Measures the latency of a WAL save, and the CPU time that it costs the event loop.
 *
 *   node packages/wal/bench/save.ts [directory]
 *
 * Runs sequential saves of 1, 40 and 100 entries of 300 bytes into preallocated segments in `directory` (default: the
 * working directory; never use a tmpfs). The two durable write methods are interleaved A B A B. For each method it
 * prints p50 and p99 from `save` to `done`, and the main thread's CPU time per save, of which "inside save" is the part
 * before `save` returns.
 */
import { Buffer } from "node:buffer";
import fs from "node:fs";
import os from "node:os";
import { silentLog } from "@quorate/platform";
import { Entry, EntryType, type HardState, index, term } from "@quorate/raft";
// The real disk implementation is in the server package, which library packages must not import. Benchmarks are exempt.
import { type DurableWriteMethod, NodeDisk } from "../../host/src/system/disk.ts";
import { MachineRandom } from "../../host/src/system/random.ts";
import { Wal } from "../src/index.ts";

const ENTRY_BYTES = 300;
const SAVES = 1500;
const ROUNDS = 3;

const root = process.argv[2] ?? ".";
const results = new Map<string, number[][]>();

for (let round = 0; round < ROUNDS; round++) {
  for (const entryCount of [1, 40, 100]) {
    for (const method of ["dsync", "fdatasync"] as const) {
      const key = `${String(entryCount).padStart(3)} entries, ${method.padEnd(9)}`;
      const list = results.get(key) ?? [];
      list.push(await measure(method, entryCount));
      results.set(key, list);
    }
  }
}
console.log(`${os.cpus()[0]?.model ?? "?"}, ${os.cpus().length} processors, Node ${process.version}`);
console.log("best of", ROUNDS, "rounds, µs:             p50     p99   main thread   inside save");
for (const [key, rounds] of results) {
  const best = [0, 1, 2, 3].map((column) => Math.min(...rounds.map((round) => round[column]!)));
  const [p50, p99, thread, inside] = best.map((value) => value.toFixed(1).padStart(7));
  console.log(`${key}          ${p50} ${p99}       ${thread}       ${inside}`);
}

async function measure(durableWriteMethod: DurableWriteMethod, entryCount: number): Promise<number[]> {
  const directory = fs.mkdtempSync(`${root}/wal-bench-`);
  const options = { disk: new NodeDisk({ durableWriteMethod }), directory: `${directory}/wal`, log: silentLog };
  const wal = Wal.create({ ...options, random: new MachineRandom(), metadata: Buffer.alloc(16) });
  const data = Buffer.alloc(ENTRY_BYTES, 7);
  let last = 0;
  let insideMs = 0;
  const latenciesMs: number[] = [];
  const run = (count: number): Promise<void> =>
    new Promise((resolve, reject) => {
      let left = count;
      let startMs = 0;
      const next = (): void => {
        const entries: Entry[] = [];
        for (let i = 0; i < entryCount; i++) entries.push(new Entry(EntryType.Normal, term(1), index(++last), data));
        const hardState: HardState = { term: term(1), vote: 1n, commit: index(last - entryCount) };
        startMs = performance.now();
        wal.save(entries, hardState, done);
        insideMs += performance.now() - startMs;
      };
      const done = (error: Error | null): void => {
        latenciesMs.push(performance.now() - startMs);
        if (error !== null) reject(error);
        else if (--left > 0) next();
        else resolve();
      };
      next();
    });
  await run(200);
  latenciesMs.length = 0;
  insideMs = 0;
  const before = process.threadCpuUsage();
  await run(SAVES);
  const used = process.threadCpuUsage(before);
  wal.close();
  await new Promise((resolve) => setTimeout(resolve, 50));
  fs.rmSync(directory, { recursive: true });
  latenciesMs.sort((a, b) => a - b);
  const at = (share: number): number => latenciesMs[Math.floor(latenciesMs.length * share)]! * 1000;
  return [at(0.5), at(0.99), (used.user + used.system) / SAVES, (insideMs * 1000) / SAVES];
}
