/**
 * Faults that deceive a leader, which alone keeps the time of leases. A pause lasts for seconds rather than election timeouts,
 * since that is what leases are counted in.
 */
import { MoveLeaderRequest } from "@quorate/api/messages";
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

export const LEADER_FAULTS: readonly Fault[] = [
  {
    // The others elect a successor without waiting for a timeout, while the leader's clients still reach it.
    name: "seemsGone",
    profiles: ["leases"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const [leader, others] = leaderOf(context);
      if (leader === null) return false;
      const { process } = leader;
      const pauseMs = rng.pick([0, 1, 1]) * rng.between(1000, 4000);
      const stopsClock = rng.oneIn(2);
      const unheardMs = pauseMs + (pauseMs > 0 && rng.oneIn(2) ? 0 : rng.between(0, 3 * cluster.sim.config.electionMs));
      const pause =
        pauseMs === 0 ? "" : `, and PAUSES for ${pauseMs.toFixed(0)} ms${stopsClock ? ", with its clock" : ""}`;
      cluster.sim.trace.line(leader.name, () => `SEEMS GONE for ${unheardMs.toFixed(0)} ms${pause}`);
      for (const { id } of others) {
        undoLater(cluster.network.stall(leader.id, id), unheardMs);
        undoLater(cluster.network.stall(id, leader.id), unheardMs);
      }
      cluster.network.ended(leader);
      if (pauseMs === 0) return true;
      process.suspend(stopsClock);
      undoLater(() => process.resume(), pauseMs);
      return true;
    },
  },
  {
    // The leader drops all proposals, its own too, until it gives the transfer up.
    name: "vainTransfer",
    profiles: ["leases"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const { trace, config } = cluster.sim;
      const [leader, others] = leaderOf(context);
      if (leader === null) return false;
      const to = rng.pick(others);
      trace.line(leader.name, () => `IS ASKED TO HAND OVER to ${to.name}, which does not hear it`);
      undoLater(cluster.network.blackHole(leader.id, to.id, "swallowsAll"), 1.2 * config.electionMs);
      const path = "/etcdserverpb.Maintenance/MoveLeader";
      cluster.calls.call(leader, path, MoveLeaderRequest, { targetID: to.id }, config.electionMs, () => {});
      return true;
    },
  },
];

/** A leader that is not paused, and the other members if they can do without it. */
export function leaderOf({ cluster }: FaultContext): [SimNode | null, SimNode[]] {
  const leader = cluster.leader();
  const others = cluster.live().filter((node) => node !== leader);
  return [others.length < 2 || leader?.process.isSuspended === true ? null : leader, others];
}
