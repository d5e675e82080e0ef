/**
 * Measures the store of a Kubernetes control plane with 5,000 nodes and 150,000 pods: a steady stream of updates, and
 * three API servers that list all pods at once. RESULTS.md has the method. The argument `one` or `three` selects the
 * number of members, and `silent` the failover after a leader goes silent; the default is all.
 *
 * The steady load and the lists run in separate processes, so that the listers' garbage collector delays no write.
 */
import { buildGenerator, type LoadGenerator, startGenerator } from "./load/api-server-generator.ts";
import { sleep } from "./load/closed-loop.ts";
import { interleaved, interleavedOn, rowsOf } from "./load/compare.ts";
import { failoverTimes } from "./load/failover.ts";
import { type ByServer, median } from "./load/rows.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

interface List {
  readonly name: string;
  /** 0 selects RangeStream. */
  readonly pageSize: number;
}

/** The generator's report on the writes of one interval. */
interface Writes {
  readonly failedAttempts: number;
  /** The revision of the last write. */
  readonly revision: number;
  readonly writeP50Ms: number;
  readonly writeP99Ms: number;
  readonly lagP99Ms: number;
}

interface CpuTime {
  /** The sum of all members. */
  readonly cpuSeconds: number;
  /** That of the busiest member. etcd has no event loop, so all its threads count. */
  readonly loopSeconds: number;
}

interface Phase extends Writes, CpuTime {
  readonly seconds: number;
}

interface ListPhase extends Phase {
  readonly compactionSeconds: number;
}

interface Round {
  readonly steady: Phase;
  readonly lists: readonly ListPhase[];
  readonly peakBytes: number;
}

interface Setup {
  readonly argument: string;
  readonly name: string;
  readonly size: number;
  readonly warmupMs: number;
  readonly steadyMs: number;
  /** The writes of this many seconds begin with the lists. That is about as long as etcd's lists in large pages take. */
  readonly listLoadSeconds: number;
  readonly lists: readonly List[];
}

const LISTS: readonly List[] = [
  { name: "lists in pages of 10,000", pageSize: 10_000 },
  { name: "lists in pages of 500", pageSize: 500 },
  { name: "lists by RangeStream", pageSize: 0 },
];
const SETUPS: readonly Setup[] = [
  {
    argument: "one",
    name: "one member",
    size: 1,
    warmupMs: scaled(8000),
    steadyMs: scaled(20_000),
    listLoadSeconds: scaled(20),
    lists: LISTS,
  },
  // On two cores, V8 needs this long to compile the code of three members.
  {
    argument: "three",
    name: "three members",
    size: 3,
    warmupMs: scaled(40_000),
    steadyMs: scaled(10_000),
    listLoadSeconds: scaled(30),
    lists: LISTS.slice(0, 1),
  },
].filter(({ argument }) => argument === (process.argv[2] ?? argument));
const LATENCIES = { writeP50Ms: "write p50", writeP99Ms: "write p99", lagP99Ms: "watch lag p99" } as const;
/** Each compaction covers this many more revisions than the previous one, however long a server's lists take. */
const COMPACTED_REVISIONS = scaled(5000);
const MEGABYTE = 1e6;

const hasFailover = (process.argv[2] ?? "silent") === "silent";
if (SETUPS.length === 0 && !hasFailover)
  throw new Error(`the argument must be "one", "three" or "silent", not "${process.argv[2]}"`);
buildGenerator();
for (const setup of SETUPS) {
  const options = { size: setup.size, isTls: true, requiresClientCertificate: true };
  const seen = await interleavedOn<MeasuredCluster, Round>(
    ROUNDS,
    (kind, use) => MeasuredCluster.with(kind, (cluster) => load(cluster).then(() => use(cluster)), options),
    (cluster) => measureRound(cluster, setup),
  );
  await report(setup, seen);
}
if (hasFailover) {
  const seen = await interleaved(ROUNDS, (kind) =>
    MeasuredCluster.with(kind, (cluster) => failoverTimes(cluster, "SIGSTOP", 1)),
  );
  await rowsOf(seen)("three empty members: leader silent, until the next write", 0.5, median, " ms");
}

async function load(cluster: MeasuredCluster): Promise<void> {
  const { meanPodBytes } = await startGenerator(cluster, "load").next<{ meanPodBytes: number }>();
  await stop(cluster, `loading pods of ${meanPodBytes} bytes on average`);
}

async function measureRound(cluster: MeasuredCluster, setup: Setup): Promise<Round> {
  const { warmupMs, steadyMs, listLoadSeconds, lists: shapes } = setup;
  for (const member of cluster.members) cluster.begin(member);
  for (const member of cluster.members) await member.untilReady();
  const writer = startGenerator(cluster, "steady");
  let lister: LoadGenerator | undefined;
  try {
    await writer.next();
    await measureSteady(cluster, writer, warmupMs);
    const steady = await measureSteady(cluster, writer, steadyMs);

    const lists: ListPhase[] = [];
    for (const { pageSize } of shapes) {
      const revision = steady.revision - (shapes.length - 1 - lists.length) * COMPACTED_REVISIONS;
      lister = startGenerator(cluster, "list", `-page=${pageSize}`, `-compact=${revision}`);
      lists.push(await measureLists(cluster, { writer, lister }, listLoadSeconds));
    }

    const peakBytes = Math.max(...cluster.members.map((member) => member.memory().peakBytes));
    return { steady, lists, peakBytes };
  } finally {
    await Promise.all([writer.stop(), lister?.stop()]);
    // The server with the longer lists, or with a repeated round, would otherwise have more to compact in the next one.
    await startGenerator(cluster, "compact")
      .next()
      .finally(() => stop(cluster, "a round"));
  }
}

/** Measures the steady load alone. The CPU time includes the backlog that is left after `durationMs`. */
async function measureSteady(cluster: MeasuredCluster, writer: LoadGenerator, durationMs: number): Promise<Phase> {
  const cpuTime = startCpuTimer(cluster);
  writer.send("begin");
  await sleep(durationMs);

  const writes = await finishWrites(cluster, writer);
  return { ...writes, ...cpuTime(), seconds: durationMs / 1000 };
}

/**
 * Measures the CPU time of the same requests for every server, however long it takes for them: the lists, the
 * compaction, and the writes of `loadSeconds` with their events. The latencies are those of the writes beside the lists.
 */
async function measureLists(
  cluster: MeasuredCluster,
  { writer, lister }: Readonly<Record<"writer" | "lister", LoadGenerator>>,
  loadSeconds: number,
): Promise<ListPhase> {
  const cpuTime = startCpuTimer(cluster);
  writer.send(`begin ${loadSeconds}`);
  const { seconds } = await lister.next<{ seconds: number }>();
  writer.send("mute");

  const { compactionSeconds } = await lister.next<{ compactionSeconds: number }>();
  const writes = await finishWrites(cluster, writer);
  return { ...writes, ...cpuTime(), seconds, compactionSeconds };
}

/** Ends the writer's interval, and waits for all its responses and events. */
async function finishWrites({ kind }: MeasuredCluster, writer: LoadGenerator): Promise<Writes> {
  writer.send("end");
  const writes = await writer.next<Writes>();

  const failures = writes.failedAttempts;
  if (failures > 0) console.log(`${kind}: ${failures} attempts to write failed, and were repeated`);
  return writes;
}

/** Returns a function that tells how much CPU time the members have used since this call. */
function startCpuTimer({ kind, members }: MeasuredCluster): () => CpuTime {
  const sample = () => members.map((member) => ({ all: member.cpuSeconds(), main: member.mainThreadSeconds() }));
  const before = sample();

  return () => {
    const after = sample();
    const used = (threads: "all" | "main"): number[] => after.map((each, i) => each[threads] - before[i]![threads]);
    return {
      cpuSeconds: used("all").reduce((sum, each) => sum + each),
      loopSeconds: Math.max(...used(kind === "etcd" ? "all" : "main")),
    };
  };
}

async function stop({ kind, members }: MeasuredCluster, what: string): Promise<void> {
  for (const member of members) await member.stop();
  console.log(`${kind}: ${what} took ${Math.round(members[0]!.uptimeMs / 1000)} s`);
}

async function report({ name: setup, size, lists: shapes }: Setup, seen: ByServer<Round>): Promise<void> {
  const row = rowsOf(seen);
  const latencies = Object.keys(LATENCIES) as (keyof typeof LATENCIES)[];
  await row(`${setup}, steady: CPU`, 2, ({ steady }) => steady.cpuSeconds / steady.seconds, " cores");
  // The event loop shows how far a member would get on more cores. Three members on two cores mostly wait for one.
  if (size === 1)
    await row(
      `${setup}, steady: event loop's CPU, against all of an etcd member's`,
      2,
      ({ steady }) => steady.loopSeconds / steady.seconds,
      " cores",
    );
  for (const field of latencies) {
    const least = field === "writeP99Ms" ? 15 : 1;
    await row(`${setup}, steady: ${LATENCIES[field]}`, least, ({ steady }) => steady[field], " ms");
  }
  for (const [i, { name }] of shapes.entries()) {
    const what = `${setup}, ${name}`;
    await row(`${what}: wall time`, 1, ({ lists }) => lists[i]!.seconds, " s");
    await row(`${what}: CPU`, 3, ({ lists }) => lists[i]!.cpuSeconds, " s");
    if (size === 1)
      await row(
        `${what}: event loop's CPU, against all of an etcd member's`,
        5,
        ({ lists }) => lists[i]!.loopSeconds,
        " s",
      );
    for (const field of latencies) {
      const bound = 2 * median(seen.quorate.map(({ steady }) => steady[field]));
      await row(`${what}: ${LATENCIES[field]}`, 1, ({ lists }) => lists[i]![field], " ms", { bound });
    }
    await row(`${what}: compaction`, 1, ({ lists }) => lists[i]!.compactionSeconds, " s");
  }
  await row(`${setup}: peak RSS`, 4, ({ peakBytes }) => peakBytes / MEGABYTE, " MB");
}
