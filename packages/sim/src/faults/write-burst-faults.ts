/**
 * The faults of the worlds that go to extremes (engine/run-config.ts). Each sends a burst of writes, and strikes a member that is half way
 * through it: a log, its commit index and the database are seldom far apart otherwise.
 */
import { probe } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import { destroyDatabase } from "./disk-corruption.ts";
import type { Fault, FaultContext } from "./fault.ts";

const BURST_WRITES = 16;

export const WRITE_BURST_FAULTS: readonly Fault[] = [
  {
    // Consensus stands still while the member is mended, so it is given a database that ends amid its uncommitted entries.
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
    // The member's timers stay punctual, so it stands for election amid a batch of entries that it has to apply.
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
      const ifBehind = (node: SimNode): SimNode | undefined =>
        node === victim && node.raft.committed > node.member.consensus.appliedIndex + 5 ? node : undefined;
      whenTriggered(context, ifBehind, () => stallInbound(context, victim, 2 * electionMs));
      return true;
    },
  },
];

/** Sends the leader a burst of writes within this time. False if there is no leader. */
function burst({ cluster, rng, later }: FaultContext, withinMs: number): boolean {
  const leader = cluster.leader();
  if (leader === null) return false;
  cluster.sim.trace.line(leader.name, () => `is sent ${BURST_WRITES} writes`);
  for (let left = BURST_WRITES; left > 0; left--) {
    later(rng.between(0, withinMs), () => leader.state === "up" && probe(cluster, leader, () => {}));
  }
  return true;
}

/** Asks `victimAfter` after each event of a member, for two election timeouts. `fire` gets the first victim, in an event of its own. */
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
  cluster.sim.trace.line(node.name, () => `HEARS NOBODY for ${forMs} ms`);
  for (const { id } of cluster.live()) if (id !== node.id) undoLater(cluster.network.stall(id, node.id), forMs);
}
