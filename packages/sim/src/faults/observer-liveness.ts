/**
 * Checks that an observer keeps serving despite one persistent fault. All other faults are undone. The persistent fault
 * stays until the observer has served a write and a linearizable read. A check after all faults have healed would miss
 * an observer that keeps waiting for the one faulty member.
 */

import { systemError } from "@quorate/wal/testing";
import { probe, probeRead } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { cutOff } from "./network-faults.ts";

/**
 * The time within which an observer must serve despite a fault, in election timeouts. The time elapses only while a
 * member that the observer can reach accepts writes. The limit allows for two delays: the observer needs ten timeouts
 * to detect a silently broken stream, and it waits up to 30 timeouts between two downloads of the database.
 */
const SERVES_WITHIN_TIMEOUTS = 45;
/** Time added to the observer's deadline, in case its request to download the database never gets a response. */
const SLACK_MS = 20_000;
/**
 * The possible durations for which the observer is partitioned at first, in election timeouts. After ten timeouts, the
 * member that feeds the observer stops retaining Raft entries for it. The observer may then need a full database
 * transfer.
 */
const PARTITIONED_TIMEOUTS = [0, 3, 14, 14];

interface LastingFault {
  /** Describes the fault in the trace, after the member's name. */
  readonly text: string;
  /**
   * True if the fault keeps the affected member from voting. The other members must then form a majority without it.
   */
  readonly costsVote: boolean;
  /** Injects the fault, and returns the functions that undo it. */
  begin(cluster: Cluster, member: SimNode, observer: SimNode): (() => void)[];
}

const LASTING_FAULTS: readonly LastingFault[] = [
  {
    text: "is the only member that the observer reaches",
    costsVote: false,
    begin: (cluster, member, observer) => partition(cluster, observer, member),
  },
  {
    text: "is partitioned from the other members",
    costsVote: true,
    begin: (cluster, member) => partition(cluster, member, member),
  },
  {
    text: "gets no entries",
    costsVote: true,
    begin: (cluster, member) =>
      cluster.live().map(({ id }) => cluster.network.blackHole(id, member.id, "dropsEntries")),
  },
  { text: "has a WAL that hangs", costsVote: true, begin: (_cluster, member) => [member.process.hangDisk()] },
  { text: "has a database that hangs", costsVote: true, begin: (_cluster, member) => [member.process.hangStorage()] },
  {
    text: "has no disk space for a copy of its database",
    costsVote: true,
    begin: (_cluster, member) => [
      member.diskCalls.intercept((call, path) =>
        call === "write" && path.includes("/outgoing-") ? systemError("ENOSPC", call, path) : null,
      ),
    ],
  },
];

export const OBSERVER_LIVENESS: Fault = {
  name: "blockade",
  profiles: [],
  inject(context) {
    const { cluster, victim, rng } = context;
    const members = cluster.live();
    if (victim.state !== "up" || !members.every((node) => isIntact(cluster, node))) return false;
    const source = members.find(({ id }) => id === victim.member.upstream!.sourceId);
    const member = source === undefined || rng.oneIn(3) ? rng.pick(members) : source;
    const voterCount = members.filter((node) => !node.member.isLearner).length;
    const fault = rng.pick(LASTING_FAULTS.filter(({ costsVote }) => !costsVote || voterCount >= 3));
    // Skip the check if the observer does not know all members, for example because a member was added while the
    // observer was disconnected.
    const known = victim.member.upstream!.connections.map(({ memberId }) => memberId);
    if (!members.every(({ id }) => known.includes(id))) return false;
    checkObserverLiveness(context, member, fault);
    return true;
  },
};

function checkObserverLiveness(
  { cluster, victim: observer, rng, suspendFaults }: FaultContext,
  member: SimNode,
  fault: LastingFault,
): void {
  const { sim, operator } = cluster;
  const { time, config } = sim;
  const list = operator.history.latest;
  let isDisturbed = false;
  const ends = [suspendFaults(), cluster.listen({ ended: () => (isDisturbed = true) })];
  sim.trace.line(
    observer.name,
    () => `OBSERVER LIVENESS CHECK: all other faults heal, and ${member.name} ${fault.text}`,
  );
  ends.push(...fault.begin(cluster, member, observer));
  const backMs = time.nowMs + rng.pick(PARTITIONED_TIMEOUTS) * config.electionMs;
  const away = backMs > time.nowMs ? partition(cluster, observer, null) : [];
  const limitMs = SERVES_WITHIN_TIMEOUTS * config.electionMs + SLACK_MS;
  const giveUpMs = backMs + 2 * limitMs;
  /** The total time for which the members have accepted writes. */
  let servedMs = 0;
  const has = { written: false, read: false };
  const everyMs = config.electionMs / 2;
  const poll = (): void => {
    const isOver =
      isDisturbed || operator.history.latest !== list || !cluster.live().every((node) => isIntact(cluster, node));
    if (time.nowMs >= backMs || isOver) for (const undo of away.splice(0)) undo();
    if (isOver || time.nowMs > giveUpMs || (has.written && has.read)) {
      if (has.written && has.read) sim.count("blockadesServed");
      sim.trace.line(observer.name, () => "THE OBSERVER LIVENESS CHECK IS OVER");
      for (const end of ends.reverse()) end();
      return;
    }
    if (servedMs > limitMs) {
      const detail = `${observer.name}, while ${member.name} ${fault.text}: ${cluster.describe()}`;
      throw sim.verdict.violate("observers", "an observer serves while it reaches a member that does", detail);
    }
    // Time counts toward the observer's deadline only while a member that it reaches accepts writes.
    const helper = fault.costsVote ? rng.pick(cluster.live().filter((node) => node !== member)) : member;
    probe(cluster, helper, (isAccepted) => {
      if (isAccepted && away.length === 0) servedMs += everyMs;
    });
    if (away.length === 0) {
      probe(cluster, observer, (isAccepted) => (has.written ||= isAccepted));
      probeRead(cluster, observer, (isAnswered) => (has.read ||= isAnswered));
    }
    time.after(everyMs, poll);
  };
  poll();
}

function isIntact({ operator }: Cluster, node: SimNode): boolean {
  return node.state === "up" && operator.history.member(node.id) !== undefined && !hasCorruptDatabase(node);
}

/** Partitions the node from all members except `spared`. Returns the functions that undo the partition. */
function partition(cluster: Cluster, node: SimNode, spared: SimNode | null): (() => void)[] {
  const others = cluster.live().filter((other) => other !== spared);
  return cutOff(cluster, node, others);
}
