/**
 * Two long measurements of anonymous RSS: in members with the default settings, without the probe, and so
 * without a forced garbage collection. Each prints its progress, and resolves with a sentence for each limit exceeded.
 */
import { sleep } from "../harness/processes.ts";
import { grpcOnce } from "./clients.ts";
import type { SoakCluster } from "./cluster.ts";
import { median, repeat } from "./growth.ts";

const IDLE_GROWTH_MB_MAX = 2;
const CONNECTIONS_GROWTH_MB_MAX = 20;
/** The RSS of a moment is the median of this many samples, because it swings with the garbage collections. */
const SAMPLE_COUNT = 15;
/** The connections before the first measurement, which load and compile the code that serves them. */
const WARM_UP_SHARE = 1 / 100;
/** That is 150 s for 100,000 connections. An idle member collects garbage once a minute, which would blur a shorter rest. */
const REST_MS_PER_CONNECTION = 1.5;
/** An idle member releases memory at most every five minutes, so a shorter burst is followed by a longer rest. */
const BURST_MS_MIN = 300_000;
const CONCURRENCY = 8;
const PROGRESS_LINES = 10;

/** Compares each member's RSS after a fifth of `minutes` with that at their end. */
export async function measureIdle(cluster: SoakCluster, minutes: number): Promise<string[]> {
  const stepCount = 15;
  const stepMs = (minutes * 60_000) / stepCount;
  const steps: number[][] = [];
  for (let step = 1; step <= stepCount; step++) {
    await sleep(0.8 * stepMs);
    steps.push(await rssMbOver(cluster, 0.2 * stepMs));
    console.log(`minute ${Number(((step * stepMs) / 60_000).toFixed(2))}: ${rssText(cluster, steps.at(-1)!)}`);
  }
  const span = `from minute ${minutes / 5} to ${minutes}`;
  return excesses(cluster, span, steps[stepCount / 5 - 1]!, steps.at(-1)!, IDLE_GROWTH_MB_MAX);
}

/**
 * Compares each member's RSS before and after `count` gRPC connections to the first, which send a whole chain or, with
 * `isLeafAlone`, only their own certificate. The members rest before both measurements.
 */
export async function measureConnections(cluster: SoakCluster, count: number, isLeafAlone: boolean): Promise<string[]> {
  const restMs = count * REST_MS_PER_CONNECTION;
  const { first, root } = cluster;
  const connect = (): Promise<void> => grpcOnce(first, isLeafAlone ? root.leafAlone : root.wholeChain);
  const rest = async (label: string): Promise<number[]> => {
    await sleep(0.8 * restMs);
    const rssMb = await rssMbOver(cluster, 0.2 * restMs);
    console.log(`${label}: ${rssText(cluster, rssMb)}`);
    return rssMb;
  };
  await repeat(connect, count * WARM_UP_SHARE, CONCURRENCY);
  const before = await rest("before");
  const leastTime = sleep(BURST_MS_MIN);
  for (let line = 1; line <= PROGRESS_LINES; line++) {
    await repeat(connect, count / PROGRESS_LINES, CONCURRENCY);
    console.log(`${(line * count) / PROGRESS_LINES} connections: ${rssText(cluster, await rssMbOver(cluster, 0))}`);
  }
  await leastTime;
  return excesses(cluster, `after ${count} connections`, before, await rest("after"), CONNECTIONS_GROWTH_MB_MAX);
}

async function rssMbOver({ members }: SoakCluster, durationMs: number): Promise<number[]> {
  const samples = members.map((): number[] => []);
  for (let i = 0; i < SAMPLE_COUNT; i++) {
    await sleep(durationMs / SAMPLE_COUNT);
    for (const [at, member] of members.entries()) samples[at]!.push(member.rssBytes() / 1e6);
  }
  return samples.map(median);
}

function rssText({ members }: SoakCluster, rssMb: readonly number[]): string {
  return members.map(({ name }, at) => `${name} ${rssMb[at]!.toFixed(1)} MB`).join(", ");
}

function excesses(
  cluster: SoakCluster,
  span: string,
  before: readonly number[],
  after: readonly number[],
  limitMb: number,
): string[] {
  const growthMb = after.map((mb, at) => mb - before[at]!);
  console.log(`growth ${span}: ${rssText(cluster, growthMb)}; the limit is ${limitMb} MB`);
  return cluster.members
    .filter((_, at) => growthMb[at]! >= limitMb)
    .map(({ name }) => `the RSS of ${name} has grown by ${limitMb} MB or more`);
}
