/**
 * Faults that mislead the leader, which is the only member that tracks lease expiry. Pauses are measured in seconds
 * rather than in election timeouts, because lease TTLs are in seconds.
 */
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

export const LEADER_FAULTS: readonly Fault[] = [
  {
    // The followers see the leader's connections close and elect a successor immediately, while clients still reach the
    // old leader.
    name: "seemsGone",
    profiles: ["leases"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const [leader, others] = leaderOf(context);
      if (leader === null) return false;
      const { process } = leader;
      const pauseMs = rng.pick([0, 1, 1]) * rng.between(1000, 4000);
      const stopsClock = rng.oneIn(2);
      const stalledMs = pauseMs + (pauseMs > 0 && rng.oneIn(2) ? 0 : rng.between(0, 3 * cluster.sim.config.electionMs));
      const pause =
        pauseMs === 0 ? "" : `, and PAUSES for ${pauseMs.toFixed(0)} ms${stopsClock ? ", with its clock" : ""}`;
      cluster.sim.trace.line(leader.name, () => `SEEMS GONE for ${stalledMs.toFixed(0)} ms${pause}`);
      for (const { id } of others) {
        undoLater(cluster.network.stall(leader.id, id), stalledMs);
        undoLater(cluster.network.stall(id, leader.id), stalledMs);
      }
      cluster.network.ended(leader);
      if (pauseMs === 0) return true;
      process.suspend(stopsClock);
      undoLater(() => process.resume(), pauseMs);
      return true;
    },
  },
  {
    // A leadership transfer that never completes. The leader drops all proposals, including its own, until it aborts
    // the transfer.
    name: "vainTransfer",
    profiles: ["leases"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const { trace, config } = cluster.sim;
      const [leader, others] = leaderOf(context);
      if (leader === null) return false;
      const to = rng.pick(others);
      trace.line(leader.name, () => `IS ASKED TO TRANSFER LEADERSHIP to ${to.name}, which receives nothing from it`);
      undoLater(cluster.network.blackHole(leader.id, to.id, "dropsAll"), 1.2 * config.electionMs);
      cluster.calls.send(leader, "MoveLeader", { targetID: to.id }, config.electionMs);
      return true;
    },
  },
];

/**
 * Returns the leader and the other members. The leader is null if it is paused or if fewer than two other members
 * exist.
 */
export function leaderOf({ cluster }: FaultContext): [SimNode | null, SimNode[]] {
  const leader = cluster.leader();
  const others = cluster.live().filter((node) => node !== leader);
  return [others.length < 2 || leader?.process.isSuspended === true ? null : leader, others];
}
