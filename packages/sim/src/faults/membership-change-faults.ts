/**
 * Faults that hit a membership change or leadership transfer in progress. The outcome of such a request is in doubt for
 * only a few milliseconds, so these faults send the request themselves and partition the leader while it is in flight.
 */

import type { SimNode } from "../cluster/node.ts";
import { votersOf } from "../oracles/member-history.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { cutOff } from "./network-faults.ts";

/**
 * The strict reconfiguration check ignores peer connections younger than this, so it rejects nearly every membership
 * change until the members have been connected this long.
 */
const HEALTHY_AFTER_MS = 5000;

export const CHANGE_FAULTS: readonly Fault[] = [
  { name: "changeInDoubt", profiles: ["members"], isAlwaysEnabled: true, inject: changeInDoubt },
  { name: "changeWhileDown", profiles: ["members", "elections", "storage"], inject: changeWhileDown },
  {
    // Requests a leadership transfer to a member that lacks the leader's last entries. The request is retried until the
    // partitioned leader notices that it has no quorum.
    name: "moveInDoubt",
    profiles: ["members", "elections"],
    inject(context) {
      const { cluster, rng, later } = context;
      const { requests } = cluster.operator;
      const { electionMs } = cluster.sim.config;
      const leader = cluster.leader();
      const successor = rng.pickIfAny(cluster.live().filter((node) => node !== leader));
      if (leader?.machine.isReady !== true || successor === null) return false;
      partition({ ...context, lastsMs: 3 * electionMs }, leader);
      const move = (to: SimNode, at: SimNode | null): void => {
        if (at?.state === "up") requests.moveLeader(at, to.id);
      };
      for (const timeouts of [0.5, 1.6]) later(timeouts * electionMs, () => move(successor, leader));
      later(5 * electionMs, () => move(leader, cluster.leader()));
      return true;
    },
  },
];

function changeInDoubt(context: FaultContext): boolean {
  const { cluster, rng, later, undoLater } = context;
  const { operator, sim, serviceManager } = cluster;
  const { electionMs, network, profile } = sim.config;
  const { members } = operator.history.latest;
  const leader = cluster.leader();
  if (leader?.machine.isReady !== true || !operator.allowsChanges || profile === "recovery") return false;
  const isPromotion = members.length === 1 || members.some((each) => each.isLearner);
  if (isPromotion) {
    if (members.length === 1) operator.requests.add(leader, operator.newName(), true);
    later(electionMs / 4, () => operator.promoteLearners());
  } else {
    operator.requests.remove(leader, rng.oneIn(2) ? leader.id : rng.pick(members).id);
    if (rng.oneIn(3)) return partition(context, leader);
  }
  // Crash or partition the leader as soon as it learns that the membership change is committed. The leader is the first
  // to know, so the other members may never learn of the commit.
  const stopListening = cluster.listen({
    trigger: (node, name) => {
      if (name !== `${isPromotion ? "promote" : "remove"} is committed`) return;
      sim.time.after(0, stopListening);
      const lastsMs = context.lastsMs + 2 * electionMs;
      if (rng.oneIn(2)) partition({ ...context, lastsMs }, node);
      else later(rng.between(0, 4 * network.delayMs), () => serviceManager.end(node, "crash", lastsMs));
    },
  });
  undoLater(stopListening, (isPromotion ? 10 : 1) * electionMs);
  return true;
}

/**
 * Changes the membership while one of three voters is down. The strict reconfiguration check must reject a fourth voter
 * and allow a replacement.
 */
function changeWhileDown({ cluster, victim, rng, lastsMs, later }: FaultContext): boolean {
  const { operator, serviceManager, sim } = cluster;
  const { settings, profile, electionMs } = sim.config;
  if (settings.strictReconfigCheck !== true || profile === "recovery") return false;
  if (rng.oneIn(3) && operator.allowsChanges && operator.writeOff(victim)) {
    operator.replace(victim);
    return true;
  }
  const isSteady = (at: SimNode, other: SimNode): boolean => {
    const sinceMs = at.member.network.activeSinceMs(other.id);
    return sinceMs !== null && at.process.monotonicMs() - sinceMs > HEALTHY_AFTER_MS;
  };
  const poll = (left: number): void => {
    const voters = operator.requests.reachable().filter((node) => node !== victim && !node.member.isLearner);
    const at = voters.find((node) => voters.some((other) => isSteady(node, other)));
    if (at === undefined || !operator.allowsChanges || votersOf(operator.history.latest).length !== 3) {
      if (left > 0) later(HEALTHY_AFTER_MS / 10, () => poll(left - 1));
      return;
    }
    serviceManager.end(victim, "crash", lastsMs + electionMs);
    operator.requests.add(at, operator.newName(), false);
  };
  poll(20);
  return true;
}

function partition({ cluster, lastsMs, undoLater }: FaultContext, node: SimNode): boolean {
  const { sim } = cluster;
  if (sim.phase !== "faults") return false;
  sim.trace.line("", () => `PARTITION: ${node.name} from all`);
  const others = cluster.live().filter(({ id }) => id !== node.id);
  const undos = cutOff(cluster, node, others);
  undoLater(() => {
    sim.trace.line("", () => `HEALED: ${node.name} from all`);
    for (const undo of undos) undo();
  }, lastsMs);
  return true;
}
