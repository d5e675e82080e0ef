/**
 * Measures the RSS at which three TLS members settle under a light, endless load. One client creates 50 keys of 1.4 kB
 * a second and deletes the 50 oldest, so that 3 MB are live. The retention is five minutes, and each member is scraped
 * once a second. Quorate also has continuous backup, and the client uses the member that writes it: the busy member.
 *
 * A memory row is the peak in the last of 3.5 retention periods. The clusters of all rounds run at once. RSS includes
 * as many pages of the executable as the kernel happens to keep mapped, so its anonymous part has rows of its own.
 * Collecting garbage earlier trades CPU time for memory, so the members' mean CPU use has a row too.
 *
 * BENCH_RETENTION_SECONDS=40 is the short form, for experiments. Higher rates would not do, because a member collects
 * its garbage differently under them.
 */
import { randomBytes } from "node:crypto";
import { globSync, readFileSync, rmSync } from "node:fs";
import { DeleteRangeRequest } from "@quorate/api/messages";
import { sleep } from "./load/closed-loop.ts";
import { overlapped, rowsOf, type WhileIdle } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { type Call, keyOf, PATHS, putCall } from "./load/requests.ts";
import { MeasuredCluster, type MeasuredServer, newDirectory, type ServerKind } from "./load/servers.ts";
import { roundsOr, setting } from "./load/settings.ts";

const ROUNDS = roundsOr(3);
const RETENTION_MS = 1000 * setting("BENCH_RETENTION_SECONDS", 300);
const PERIODS = 3.5;
const SCRAPE_EVERY_MS = 1000;
const WRITES_PER_SECOND = 100;
const LIVE_KEYS = 2000;
const VALUE_BYTES = 1400;
const FIRST_INCREMENT_LIMIT_MS = 300_000;
/** The minimum fraction of the writes that a server must complete. Doing less would skew the result in its favor. */
const SHARE_DONE_MIN = 0.9;
const MEGABYTE = 1e6;

interface Memory {
  readonly rssBytes: number;
  readonly anonymousBytes: number;
}

interface Settled {
  readonly busy: Memory;
  readonly others: Memory;
  /** The mean CPU use of all three members together, over the whole load. */
  readonly cores: number;
}

const row = rowsOf(await overlapped(ROUNDS, ROUNDS, measure));
const NAME = "three TLS members under a light load";
await row(`${NAME}: RSS of the busy member`, 0.6, ({ busy }) => busy.rssBytes / MEGABYTE, " MB", { bound: 180 });
await row(`${NAME}: RSS of the others`, 0.8, ({ others }) => others.rssBytes / MEGABYTE, " MB");
await row(`${NAME}: anonymous RSS of the busy member`, 0.6, ({ busy }) => busy.anonymousBytes / MEGABYTE, " MB");
await row(`${NAME}: anonymous RSS of the others`, 0.6, ({ others }) => others.anonymousBytes / MEGABYTE, " MB");
await row(`${NAME}: CPU`, 0.9, ({ cores }) => cores, " cores");

async function measure(kind: ServerKind, whileIdle: WhileIdle): Promise<Settled> {
  const destination = newDirectory(kind);
  const flags = [`--auto-compaction-retention=${RETENTION_MS}ms`, ...(kind === "etcd" ? [] : backupFlags(destination))];

  const use = async (cluster: MeasuredCluster): Promise<Settled> => {
    const busy = kind === "etcd" ? await cluster.leader() : await backupWriterOf(cluster, destination);
    return whileIdle(() => underLoad(cluster, busy));
  };
  try {
    return await MeasuredCluster.with(kind, use, { isTls: true, flags });
  } finally {
    rmSync(destination, { recursive: true, force: true });
  }
}

function backupFlags(destination: string): string[] {
  return [`--backup-to=${destination}`, "--backup-every=1d", "--backup-continuous"];
}

/** Writes until there is an increment, and returns the member that has stored it. Only that one keeps a worker. */
async function backupWriterOf(cluster: MeasuredCluster, destination: string): Promise<MeasuredServer> {
  const deadlineMs = performance.now() + FIRST_INCREMENT_LIMIT_MS;
  while (performance.now() < deadlineMs) {
    const writers = cluster.members.filter((member) => workerOf(member) !== null);
    if (writers.length === 1 && globSync(`${destination}/*.inc`).length > 0) return writers[0]!;

    await callOnce((await cluster.leader()).port, creation(0), { isTls: true });
    await sleep(1000);
  }
  throw new Error("no member stores increments");
}

async function underLoad(cluster: MeasuredCluster, busy: MeasuredServer): Promise<Settled> {
  const { kind, members } = cluster;
  const cpuSecondsBefore = cluster.cpuSeconds();
  const loadMs = PERIODS * RETENTION_MS;
  const endMs = performance.now() + loadMs;
  const writer = new OpenLoop([busy.port], WRITES_PER_SECOND, { isTls: true, next: queueWrites() });

  const others = members.filter((member) => member !== busy);
  const ofBusy: Memory[] = [];
  const ofOthers: Memory[] = [];
  try {
    while (performance.now() < endMs) {
      await Promise.all([sleep(SCRAPE_EVERY_MS), ...members.map((member) => member.metrics())]);
      if (performance.now() < endMs - RETENTION_MS) continue;

      ofBusy.push(busy.memory());
      ofOthers.push(...others.map((member) => member.memory()));
    }
  } finally {
    writer.stop();
  }

  const written = writer.acknowledged.length;
  const due = (loadMs / 1000) * WRITES_PER_SECOND;
  if (written < SHARE_DONE_MIN * due) throw new Error(`${kind} took only ${written} of ${due} writes`);

  const worker = workerOf(busy);
  if (worker !== null) console.log(`${kind}: the backup's process has ${anonymousMemoryOf(worker)} of anonymous RSS`);

  const cores = (cluster.cpuSeconds() - cpuSecondsBefore) / (loadMs / 1000);
  return { busy: highestOf(ofBusy), others: highestOf(ofOthers), cores };
}

function highestOf(samples: readonly Memory[]): Memory {
  return {
    rssBytes: Math.max(...samples.map(({ rssBytes }) => rssBytes)),
    anonymousBytes: Math.max(...samples.map(({ anonymousBytes }) => anonymousBytes)),
  };
}

/** Returns a generator of creations, which alternate with deletions of the oldest key once enough keys are live. */
function queueWrites(): () => Call {
  let createdCount = 0;
  let deletedCount = 0;
  return () => {
    if (createdCount - deletedCount <= LIVE_KEYS) return creation(createdCount++);
    return { path: PATHS.deleteRange, message: DeleteRangeRequest.encode({ key: keyOf(deletedCount++) }) };
  };
}

function creation(n: number): Call {
  return putCall(keyOf(n), Buffer.from(randomBytes(VALUE_BYTES / 2).toString("hex")));
}

/** Returns the ID of the member's child process, or null if it has none. */
function workerOf({ pid }: MeasuredServer): string | null {
  return /\d+/.exec(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"))?.[0] ?? null;
}

function anonymousMemoryOf(pid: string): string {
  const kilobytes = Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]);
  return `${Math.round((kilobytes * 1024) / MEGABYTE)} MB`;
}
