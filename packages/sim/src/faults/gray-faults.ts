/**
 * Gray failures: a member keeps running and its clients reach it, but its links, disk or CPU barely work. The nemesis mixes
 * them with the other faults, and a gray run (gray/gray-run.ts) injects one of them alone.
 */
import type { Impairment } from "../cluster/impaired-links.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { pauseFor } from "./process-faults.ts";

const SLOW_SYNC_MS = 200;
const CLUSTER_PAUSE_MS = 2000;
const CLUSTER_PAUSE_EVERY_MS = 12_000;

export const PACKET_LOSS: Fault = linkFault("packetLoss", { lostOneIn: 5 });
export const SMALL_MTU: Fault = linkFault("smallMtu", { packetBytesMax: 1000 });
/** 400 kbit/s. */
export const THIN_LINK: Fault = linkFault("thinLink", { bytesPerMs: 50 });
/** A round trip of 150 ms. */
export const DISTANT: Fault = linkFault("distant", { delayMs: 75 });
export const FIREWALLED: Fault = linkFault("firewalled", { drops: "peer port" });
export const DEAF: Fault = linkFault("deaf", { drops: "incoming" });
export const CUT_FROM_PEERS: Fault = linkFault("cutFromPeers", { drops: "all" });

export const CUT_FROM_LEADER: Fault = grayFault("cutFromLeader", (context) => {
  const leader = context.cluster.leader();
  return leader !== null && impair(context, [leader], { drops: "all" });
});

export const STALLED_DISK: Fault = grayFault("stalledDisk", ({ victim, undoLater }) => {
  undoLater(victim.process.hangDisk());
  undoLater(victim.process.hangStorage());
});

export const SLOW_SYNCS: Fault = grayFault("slowSyncs", (context) => slowSyncs(context, context.victim));

export const ALL_SYNCS_SLOW: Fault = grayFault("allSyncsSlow", (context) => {
  for (const node of context.cluster.live()) slowSyncs(context, node);
});

/**
 * Simulated work takes no time, so a process that lacks CPU is paused after about every turn of its event loop. The pauses
 * are as long as in the benchmark. A refusal waits for them too, so clients would notice much longer ones in any case.
 */
export const STARVED: Fault = grayFault("starved", (context) => {
  const { cluster, victim, rng, lastsMs, later, undoLater } = context;
  const { time, config } = cluster.sim;
  const { process } = victim;
  const untilMs = time.nowMs + lastsMs;

  const deschedule = (): void => {
    const pauseMs = Math.min(config.electionMs * rng.between(0.4, 0.5), untilMs - time.nowMs);
    if (pauseMs <= 0 || process.isEnded || process.isSuspended) return;

    process.suspend(false);
    undoLater(() => process.resume(), pauseMs);
    later(pauseMs + 2 * victim.timing.turnMs, deschedule);
  };
  deschedule();
});

/** All members run on one host, which freezes again and again. */
export const CLUSTER_PAUSES: Fault = grayFault("clusterPauses", (context) => {
  const pauseAll = (): void => {
    const running = context.cluster.runningNodes().filter(({ process }) => !process.isSuspended);
    for (const node of running) pauseFor(context, node, CLUSTER_PAUSE_MS, false);
  };
  for (let afterMs = 0; afterMs < context.lastsMs; afterMs += CLUSTER_PAUSE_EVERY_MS) context.later(afterMs, pauseAll);
});

export const GRAY_FAULTS: readonly Fault[] = [
  PACKET_LOSS,
  SMALL_MTU,
  THIN_LINK,
  DISTANT,
  FIREWALLED,
  DEAF,
  CUT_FROM_PEERS,
  CUT_FROM_LEADER,
  STALLED_DISK,
  SLOW_SYNCS,
  ALL_SYNCS_SLOW,
  STARVED,
  CLUSTER_PAUSES,
];

function grayFault(name: string, begin: Fault["inject"]): Fault {
  const inject = (context: FaultContext): boolean => {
    if (begin(context) === false) return false;

    context.cluster.sim.trace.line(
      context.victim.name,
      () => `GRAY FAILURE: ${name} for ${context.lastsMs.toFixed(0)} ms`,
    );
    return true;
  };
  return { name, profiles: [], inject };
}

function linkFault(name: string, impairment: Impairment): Fault {
  return grayFault(name, (context) => impair(context, context.cluster.live(), impairment));
}

function impair(
  { cluster, victim, undoLater }: FaultContext,
  others: readonly SimNode[],
  impairment: Impairment,
): boolean {
  const peers = others.filter((node) => node !== victim).map(({ id }) => id);
  if (peers.length === 0 || cluster.network.isImpaired) return false;

  undoLater(cluster.network.impair(victim.id, peers, impairment));
  return true;
}

function slowSyncs({ undoLater }: FaultContext, { timing }: SimNode): void {
  timing.syncDelayMs = SLOW_SYNC_MS;
  undoLater(() => {
    timing.syncDelayMs = 0;
  });
}
