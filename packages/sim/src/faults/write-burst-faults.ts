/**
 * Faults for the simulation runs with extreme storage settings (engine/run-config.ts). Each fault sends a burst of
 * writes, and hits a member halfway through the burst. Without a burst, a member's last log index, commit index and
 * database are seldom far apart.
 */
import { probe } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import { destroyDatabase } from "./disk-corruption.ts";
import type { Fault, FaultContext } from "./fault.ts";

const BURST_WRITES = 16;

export const WRITE_BURST_FAULTS: readonly Fault[] = [
  {
    // Corrupts a member's database during a burst of writes. The member repairs it by copying another member's
    // database, and its Raft node is paused meanwhile. The applied index of the copy then falls among entries that the
    // member still considers uncommitted.
    name: "rotAmidWrites",
    profiles: ["storage"],
    inject(context) {
      const { cluster } = context;
      const { durability, sim } = cluster;
      const { electionMs, network, machine } = sim.config;
      if (!burst(context, 2 * (network.delayMs + machine.diskMs))) return false;
      const overtakenBy = ({ raft: { committed }, id }: SimNode): SimNode | undefined =>
        cluster.nodes.find((other) => {
          const log = other.id !== id && other.state === "up" ? durability.logOf(other.id) : undefined;
          return log !== undefined && log.commit < committed && committed < log.lastIndex;
        });
      whenTriggered(context, overtakenBy, (victim) => {
        if (!destroyDatabase({ ...context, victim })) return;
        sim.count("rotsAmidWrites");
        for (const node of cluster.live()) stallInbound(context, node, electionMs);
      });
      return true;
    },
  },
  {
    // The overloaded member's timers still fire on time, so it campaigns in the middle of applying a batch of entries.
    name: "overload",
    profiles: ["storage"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const { trace, config } = cluster.sim;
      const { electionMs, machine } = config;
      const victim = rng.pickIfAny(cluster.runningMembers().filter((node) => node !== cluster.leader()));
      if (victim === null || !burst(context, 0)) return false;
      trace.line(victim.name, () => "IS OVERLOADED");
      victim.timing.turnMs = electionMs;
      undoLater(() => Object.assign(victim.timing, { turnMs: machine.turnMs }), 3 * electionMs);
      const ifLagging = (node: SimNode): SimNode | undefined =>
        node === victim && node.raft.committed > node.member.consensus.appliedIndex + 5 ? node : undefined;
      whenTriggered(context, ifLagging, () => stallInbound(context, victim, 2 * electionMs));
      return true;
    },
  },
];

/** Sends the leader a burst of writes within `withinMs`. Returns false if there is no leader. */
function burst({ cluster, rng, later }: FaultContext, withinMs: number): boolean {
  const leader = cluster.leader();
  if (leader === null) return false;
  cluster.sim.trace.line(leader.name, () => `is sent ${BURST_WRITES} writes`);
  for (let left = BURST_WRITES; left > 0; left--) {
    later(rng.between(0, withinMs), () => leader.state === "up" && probe(cluster, leader));
  }
  return true;
}

/**
 * For two election timeouts, calls `victimAfter` after each simulated event of any member. The first time `victimAfter`
 * returns a member, passes that member to `fire` in a separate event.
 */
function whenTriggered(
  { cluster, later, undoLater }: FaultContext,
  victimAfter: (node: SimNode) => SimNode | undefined,
  fire: (victim: SimNode) => void,
): void {
  let hasFired = false;
  const end = cluster.listen({
    afterEvent(node) {
      const victim = hasFired ? undefined : victimAfter(node);
      if (victim === undefined) return;
      hasFired = true;
      later(0, () => fire(victim));
    },
  });
  undoLater(end, 2 * cluster.sim.config.electionMs);
}

function stallInbound({ cluster, undoLater }: FaultContext, node: SimNode, forMs: number): void {
  cluster.sim.trace.line(node.name, () => `RECEIVES NOTHING for ${forMs} ms`);
  for (const { id } of cluster.live()) if (id !== node.id) undoLater(cluster.network.stall(id, node.id), forMs);
}
