/**
 * Measures the failover time of two members and a witness: from the signal to the first response to a put sent after
 * it. Default timings, 200 puts per second on the remaining member, BENCH_FAILOVERS (8) failovers of each kind. A killed
 * member's connections close at once, while a paused member is silent, like a machine without power.
 *
 * The witness is a directory beside the members' data, unless BENCH_WITNESS names another location. etcd has no witness,
 * so this prints its own lines.
 */
import { execFileSync } from "node:child_process";
import { rmSync } from "node:fs";
import { sleep } from "./load/closed-loop.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { median } from "./load/rows.ts";
import { MeasuredCluster, type MeasuredServer, newDirectory, QUORATE } from "./load/servers.ts";
import { setting } from "./load/settings.ts";

const FAILOVERS = setting("BENCH_FAILOVERS", 8);
const PUTS_PER_SECOND = 200;
/** The load runs this long before a fault, plus a random time up to as long, so that faults hit any phase of a timer. */
const SETTLE_MS = 600;
const RELEASE_LIMIT_MS = 30_000;
const POLL_MS = 50;

type Role = "leader" | "follower";
type Fault = "killed" | "paused";

const directory = newDirectory("quorate");
try {
  await MeasuredCluster.with("quorate", measure, { size: 2 });
} finally {
  rmSync(directory, { recursive: true });
}

async function measure(cluster: MeasuredCluster): Promise<void> {
  const endpoints = `--endpoints=${cluster.members[0]!.place.clientUrl}`;
  const witness = (argument: string): string =>
    execFileSync(process.execPath, [QUORATE, "cluster", "witness", argument, endpoints], { encoding: "utf8" });
  console.log(witness(process.env.BENCH_WITNESS ?? directory));
  console.log(`two members and a witness: until the next write, of ${FAILOVERS} failovers each`);
  for (const role of ["leader", "follower"] as const) {
    for (const fault of ["killed", "paused"] as const) {
      const timesMs: number[] = [];
      for (let i = 0; i < FAILOVERS; i++) timesMs.push(await failover(cluster, role, fault));
      const [medianMs, worstMs] = [median(timesMs), Math.max(...timesMs)].map(Math.round);
      console.log(`  ${`${role} ${fault}`.padEnd(16)} median ${medianMs} ms, worst ${worstMs} ms`);
    }
  }
  // The next run's cluster would reject a location with this cluster's record.
  witness("--remove");
}

/** Resolves with the duration in milliseconds, once the member is back and the witness is released. */
async function failover(cluster: MeasuredCluster, role: Role, fault: Fault): Promise<number> {
  const victim = await (role === "leader" ? cluster.leader() : cluster.aFollower());
  const survivor = cluster.members.find((member) => member !== victim)!;
  const load = new OpenLoop([survivor.port], PUTS_PER_SECOND);
  try {
    await load.untilWritten(performance.now());
    await sleep(SETTLE_MS * (1 + Math.random()));
    const signalledMs = performance.now();
    if (fault === "killed") void victim.end("SIGKILL");
    else victim.pause();
    const tookMs = await load.untilWritten(signalledMs);
    if (fault === "killed") await victim.ended().then(() => cluster.begin(victim));
    else victim.resume();
    await victim.untilReady();
    await untilReleased(survivor);
    return tookMs;
  } finally {
    load.stop();
  }
}

async function untilReleased({ name, place }: MeasuredServer): Promise<void> {
  const deadlineMs = performance.now() + RELEASE_LIMIT_MS;
  while (!/^quorate_witness_engaged 0$/m.test(await (await fetch(`${place.clientUrl}/metrics`)).text())) {
    if (performance.now() > deadlineMs) throw new Error(`${name} does not release the witness`);
    await sleep(POLL_MS);
  }
}
