/** Network faults: partitions of every shape, stalled links, and periods of heavy message loss or delay. */

import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

const LOSSY_ONE_IN_MAX = 6;

export const NETWORK_FAULTS: readonly Fault[] = [
  {
    name: "split",
    profiles: ["elections", "reads", "members"],
    inject(context) {
      const near = othersOf(context).filter(() => context.rng.oneIn(3));
      const far = othersOf(context).filter((node) => !near.includes(node));
      return cut(context, [context.victim, ...near], far, "both ways");
    },
  },
  {
    name: "isolate",
    profiles: ["elections", "reads", "members", "leases", "recovery"],
    inject: (context) => cut(context, [context.victim], othersOf(context), "both ways"),
  },
  {
    name: "oneWay",
    profiles: ["elections", "reads"],
    inject(context) {
      const others = othersOf(context).filter(() => !context.rng.oneIn(4));
      if (context.rng.oneIn(2)) return cut(context, [context.victim], others, "one way");
      return cut(context, others, [context.victim], "one way");
    },
  },
  {
    // Silently drops all messages, or only those that carry Raft entries. The second case models a network path that
    // passes only small packets, such as heartbeats and votes.
    name: "blackHole",
    profiles: ["elections", "members"],
    inject(context) {
      const { cluster, victim, rng, lastsMs, undoLater } = context;
      const what = rng.pick(["dropsAll", "dropsEntries"] as const);
      const isSender = victim === cluster.leader() || rng.oneIn(4);
      for (const other of othersOf(context).filter(() => !rng.oneIn(3))) {
        const [from, to] = isSender ? [victim, other] : [other, victim];
        const lost = what === "dropsAll" ? "MESSAGES" : "ENTRIES";
        cluster.sim.trace.line(from.name, () => `${lost} FOR ${to.name} ARE DROPPED for ${lastsMs.toFixed(0)} ms`);
        undoLater(cluster.network.blackHole(from.id, to.id, what));
      }
    },
  },
  {
    // Drops all messages from the leader to one follower, without the leader noticing. The fault lasts long enough that
    // the leader might compact away the log entries that the follower lacks.
    name: "straggler",
    profiles: ["elections", "storage"],
    isAlwaysEnabled: true,
    inject({ cluster, rng, later, undoLater, blockNewFaults }) {
      const leader = cluster.leader();
      const follower = rng.pickIfAny(cluster.runningMembers().filter((node) => node !== leader));
      if (leader === null || follower === null) return false;
      const { electionMs, settings } = cluster.sim.config;
      const forMs = 3 * electionMs + settings.flushIntervalMs!;
      cluster.sim.trace.line(follower.name, () => `LAGS: messages from ${leader.name} are dropped for ${forMs} ms`);
      undoLater(cluster.network.blackHole(leader.id, follower.id, "dropsAll"), forMs);
      for (let i = 0; i < 6; i++) later(rng.between(0, 3 * electionMs), () => probe(cluster, leader));
      if (rng.oneIn(2)) blockNewFaults(forMs);
      return true;
    },
  },
  {
    name: "flapping",
    profiles: ["elections", "members"],
    inject(context) {
      const { rng, victim, cluster } = context;
      const others = othersOf(context).filter(() => !rng.oneIn(4));
      const periodMs = cluster.sim.config.electionMs * rng.between(0.2, 3);
      for (let i = 2 + rng.below(LOSSY_ONE_IN_MAX - 1); i >= 0; i--) {
        const lastsMs = periodMs * rng.between(0.3, 0.9);
        context.later(i * periodMs, () => cut({ ...context, lastsMs }, [victim], others, "both ways"));
      }
    },
  },
  {
    // Holds back the messages to one member for a while. The delayed responses might convince a deposed leader that it
    // is still the leader. They must not let that leader confirm linearizable reads.
    name: "stall",
    profiles: ["reads", "leases"],
    inject(context) {
      const { cluster, victim, rng, lastsMs, later, undoLater } = context;
      const { trace, config } = cluster.sim;
      trace.line(victim.name, () => `RECEIVES NOTHING for ${lastsMs.toFixed(0)} ms`);
      for (const other of othersOf(context)) {
        undoLater(cluster.network.stall(other.id, victim.id), lastsMs * rng.between(0.7, 1.3));
      }
      if (rng.oneIn(4)) return;
      later(rng.between(0, 2 * config.heartbeatMs), () => cut(context, [victim], othersOf(context), "one way"));
    },
  },
  {
    name: "slowLink",
    profiles: ["elections", "reads", "members"],
    inject(context) {
      const { cluster, victim, rng, undoLater } = context;
      const leader = cluster.leader();
      const other = leader !== null && leader !== victim ? leader : rng.pickIfAny(othersOf(context));
      if (other === null) return false;
      const forMs = 2 * context.lastsMs;
      cluster.sim.trace.line(victim.name, () => `MESSAGES FOR ${other.name} ARE HELD BACK for ${forMs.toFixed(0)} ms`);
      undoLater(cluster.network.stall(victim.id, other.id), forMs);
      return true;
    },
  },
  {
    name: "echo",
    profiles: ["elections", "reads"],
    inject(context) {
      const { cluster, victim, rng, lastsMs, later } = context;
      cluster.sim.trace.line(
        victim.name,
        () => `OLD MESSAGES TO AND FROM IT ARE REDELIVERED for ${lastsMs.toFixed(0)} ms`,
      );
      for (let i = 0; i < 6; i++) {
        later(rng.between(0, lastsMs), () => {
          for (const other of othersOf(context)) {
            cluster.network.replayOldMessages(other.id, victim.id);
            cluster.network.replayOldMessages(victim.id, other.id);
          }
        });
      }
    },
  },
  {
    name: "lossy",
    profiles: ["elections", "reads"],
    inject({ cluster, rng, undoLater }) {
      const { network, sim } = cluster;
      const { lostOneIn, lateOneIn } = network.conditions;
      if (lostOneIn > 0 && lostOneIn <= LOSSY_ONE_IN_MAX) return false;
      sim.trace.line("", () => "MANY MESSAGES ARE LOST OR LATE");
      Object.assign(network.conditions, {
        lostOneIn: 2 + rng.below(LOSSY_ONE_IN_MAX - 1),
        lateOneIn: 2 + rng.below(LOSSY_ONE_IN_MAX - 1),
      });
      undoLater(() => Object.assign(network.conditions, { lostOneIn, lateOneIn }));
      return true;
    },
  },
];

/**
 * Returns all members except the fault's target, plus a random subset of the observers. The observers that are left out
 * can still reach a partitioned member.
 */
function othersOf({ cluster, victim, rng }: FaultContext): SimNode[] {
  const observers = cluster.liveObservers().filter(() => rng.oneIn(2));
  return [...cluster.live(), ...observers].filter((node) => node !== victim);
}

/** Cuts the links between two groups for the fault's duration. Returns false if either group is empty. */
export function cut(
  context: FaultContext,
  from: readonly SimNode[],
  to: readonly SimNode[],
  how: "both ways" | "one way",
): boolean {
  if (from.length === 0 || to.length === 0) return false;
  const { network, sim } = context.cluster;
  const names = (list: readonly SimNode[]): string => list.map((node) => node.name).join(" ");
  const text = (): string => `${names(from)} ${how === "both ways" ? "from" : "cannot reach"} ${names(to)}`;
  sim.trace.line("", () => `PARTITION: ${text()}`);
  const undos = from.flatMap((a) =>
    how === "one way" ? to.map((b) => network.cut(a.id, b.id)) : cutOff(context.cluster, a, to),
  );
  context.undoLater(() => {
    sim.trace.line("", () => `HEALED: ${text()}`);
    for (const undo of undos) undo();
  }, context.lastsMs);
  return true;
}

/** Cuts the links between the node and the others in both directions. Returns the functions that undo this. */
export function cutOff({ network }: Cluster, node: SimNode, others: readonly SimNode[]): (() => void)[] {
  return others.flatMap(({ id }) => [network.cut(node.id, id), network.cut(id, node.id)]);
}
