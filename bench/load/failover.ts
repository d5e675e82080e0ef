/**
 * Measures how long no write is acknowledged after the leader is lost, at 200 puts per second on each remaining member.
 *
 * Killed (SIGKILL), which closes the leader's port, or silent (SIGSTOP), like a machine without power: from the signal
 * to the first response to a put sent after it. Stopped (SIGTERM): the leader may transfer leadership first, so the
 * result is the longest gap between responses, from the signal until half a second after the exit. The old leader is
 * restarted after each failover.
 */
import { sleep } from "./closed-loop.ts";
import { OpenLoop } from "./open-loop.ts";
import type { MeasuredCluster } from "./servers.ts";

const PUTS_PER_SECOND = 200;
/** After this time all connections are open and every member knows the leader. */
const SETTLE_MS = 1500;
const AFTERMATH_MS = 500;

type Signal = "SIGKILL" | "SIGSTOP" | "SIGTERM";

/** Returns the duration of each failover, in milliseconds. */
export async function failoverTimes(cluster: MeasuredCluster, signal: Signal, count: number): Promise<number[]> {
  const times: number[] = [];
  for (let i = 0; i < count; i++) times.push(await failover(cluster, signal));
  return times;
}

async function failover(cluster: MeasuredCluster, signal: Signal): Promise<number> {
  const leader = await cluster.leader();
  const staying = cluster.members.filter((member) => member !== leader);
  const load = new OpenLoop(
    staying.map((member) => member.port),
    PUTS_PER_SECOND * staying.length,
  );
  try {
    await sleep(SETTLE_MS);
    if (load.acknowledged.length === 0) throw new Error(`${cluster.kind} acknowledges nothing`);
    load.forget();
    const signalledMs = performance.now();
    if (signal === "SIGSTOP") leader.pause();
    const ended = signal === "SIGSTOP" ? null : leader.end(signal);
    const tookMs =
      signal === "SIGTERM" ? await longestGap(load, signalledMs, ended!) : await load.untilWritten(signalledMs);
    await (ended ?? leader.end("SIGKILL"));
    cluster.begin(leader);
    await leader.untilReady();
    return tookMs;
  } finally {
    load.stop();
  }
}

async function longestGap(load: OpenLoop, signalledMs: number, ended: Promise<unknown>): Promise<number> {
  await ended;
  await sleep(AFTERMATH_MS);
  const endedMs = performance.now();
  // There may be no response at all until a new leader is elected.
  await load.untilWritten(endedMs);
  let lastMs = signalledMs;
  let longestMs = 0;
  for (const { atMs } of load.acknowledged) {
    longestMs = Math.max(longestMs, atMs - lastMs);
    lastMs = atMs;
  }
  return longestMs;
}
