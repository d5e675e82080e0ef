/**
 * The oracle that an observer finds its way round one trouble that lasts. All other faults end, and the trouble stays until the observer
 * has taken a write and answered a linearizable read. A world that merely heals would never show an observer that waits for the one member
 * which cannot help it.
 */
import { systemError } from "@quorate/wal/testing";
import { probe, probeRead } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

/**
 * They are counted while a member that it reaches takes writes. A line that has broken without a word takes ten, and a pause
 * between two fetches up to 30.
 */
const SERVES_WITHIN_TIMEOUTS = 45;
/** This is added for a request for a database that is never answered. */
const SLACK_MS = 20_000;
/** The observer is cut off for so many election timeouts first. After ten its source keeps no entries for it, and it may need a database. */
const PARTITIONED_TIMEOUTS = [0, 3, 14, 14];

interface LastingFault {
  /** Follows the name of the member in the story. */
  readonly text: string;
  /** The others have to be a majority without the member. */
  readonly costsVote: boolean;
  /** Returns the functions that end it. */
  begin(cluster: Cluster, member: SimNode, observer: SimNode): (() => void)[];
}

const LASTING_FAULTS: readonly LastingFault[] = [
  {
    text: "is the only member that it reaches",
    costsVote: false,
    begin: (cluster, member, observer) => partition(cluster, observer, member),
  },
  {
    text: "is cut off from the other members",
    costsVote: true,
    begin: (cluster, member) => partition(cluster, member, member),
  },
  {
    text: "gets no entries",
    costsVote: true,
    begin: (cluster, member) =>
      cluster.live().map(({ id }) => cluster.network.blackHole(id, member.id, "swallowsEntries")),
  },
  { text: "has a log that hangs", costsVote: true, begin: (_cluster, member) => [member.process.hangDisk()] },
  { text: "has a database that hangs", costsVote: true, begin: (_cluster, member) => [member.process.hangStorage()] },
  {
    text: "has no room for a copy of its database",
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
    // A member that was added while the observer was away is one that it cannot know.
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
  sim.trace.line(observer.name, () => `BLOCKADE: all other faults end, and ${member.name} ${fault.text}`);
  ends.push(...fault.begin(cluster, member, observer));
  const backMs = time.nowMs + rng.pick(PARTITIONED_TIMEOUTS) * config.electionMs;
  const away = backMs > time.nowMs ? partition(cluster, observer, null) : [];
  const limitMs = SERVES_WITHIN_TIMEOUTS * config.electionMs + SLACK_MS;
  const giveUpMs = backMs + 2 * limitMs;
  /** How long the members have served in all. */
  let servedMs = 0;
  const has = { written: false, read: false };
  const everyMs = config.electionMs / 2;
  const poll = (): void => {
    const isOver =
      isDisturbed || operator.history.latest !== list || !cluster.live().every((node) => isIntact(cluster, node));
    if (time.nowMs >= backMs || isOver) for (const undo of away.splice(0)) undo();
    if (isOver || time.nowMs > giveUpMs || (has.written && has.read)) {
      if (has.written && has.read) sim.count("blockadesServed");
      sim.trace.line(observer.name, () => "THE BLOCKADE IS LIFTED");
      for (const end of ends.reverse()) end();
      return;
    }
    if (servedMs > limitMs) {
      const detail = `${observer.name}, while ${member.name} ${fault.text}: ${cluster.describe()}`;
      throw sim.verdict.violate("observers", "an observer serves while it reaches a member that does", detail);
    }
    // Time counts against the observer only while a member that it reaches takes writes.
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

/** Cuts the node off from all members but one. */
function partition(cluster: Cluster, node: SimNode, spared: SimNode | null): (() => void)[] {
  const { network } = cluster;
  const others = cluster.live().filter((other) => other !== spared);
  return others.flatMap(({ id }) => [network.cut(node.id, id), network.cut(id, node.id)]);
}
