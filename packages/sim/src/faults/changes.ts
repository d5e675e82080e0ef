/**
 * Faults that meet a request of the operator halfway. A change of members or of the leader is in doubt for a few milliseconds only,
 * so these faults make the request themselves, and cut the leader off while it is under way.
 */
import type { SimNode } from "../cluster/node.ts";
import type { Fault, Strike } from "./fault.ts";

/** The strict check counts no connection that is younger, and so refuses nearly everything before. */
const HEALTHY_AFTER_MS = 5000;

export const CHANGE_FAULTS: readonly Fault[] = [
  {
    name: "changeInDoubt",
    themes: ["members"],
    strike(strike) {
      const { cluster, dice } = strike;
      const { operator, world } = cluster;
      const { members } = operator.history.latest;
      const leader = cluster.leader();
      if (leader?.machine.isReady !== true || !operator.isFree || world.scenario.theme === "recovery") return false;
      const learner = members.find((each) => each.isLearner);
      if (learner !== undefined) operator.requests.promote(leader, learner.id);
      else if (members.length === 1) operator.requests.add(leader, operator.newName(), true);
      else operator.requests.remove(leader, dice.oneIn(2) ? leader.id : dice.pick(members).id);
      if (dice.oneIn(3)) {
        cutOff(strike, leader);
        return true;
      }
      // The leader is the first to know of the commit, and may stay the only one.
      const stopObserving = cluster.observe({
        moment: (node, name) => {
          if (node !== leader || !name.endsWith(" is committed")) return;
          world.time.after(0, stopObserving);
          if (dice.oneIn(3))
            strike.later(dice.between(0, 4 * world.scenario.network.delayMs), () =>
              cluster.supervisor.end(leader, "crash", strike.lastsMs),
            );
          else cutOff(strike, leader);
        },
      });
      strike.undoLater(stopObserving, world.scenario.electionMs);
      return true;
    },
  },
  {
    // While one of three voters is down, the strict check has to refuse a fourth, and to allow a replacement.
    name: "changeWhileDown",
    themes: ["members", "elections", "storage"],
    strike({ cluster, victim, dice, lastsMs, later }) {
      const { operator, supervisor, world } = cluster;
      const { settings, theme, electionMs } = world.scenario;
      const isReady = world.time.nowMs > HEALTHY_AFTER_MS && operator.isFree && theme !== "recovery";
      if (settings.strictReconfigCheck !== true || !isReady || operator.history.latest.members.length > 4) return false;
      const isLost = dice.oneIn(2) && operator.writeOff(victim);
      supervisor.end(victim, "crash", lastsMs + electionMs);
      if (isLost) operator.replace(victim);
      later(dice.between(0, electionMs), () => {
        const at = dice.pickIfAny(operator.requests.reachable());
        if (at !== null && operator.isFree) operator.requests.add(at, operator.newName(), false);
      });
      return true;
    },
  },
  {
    // The successor lacks the leader's last entries, and the request is repeated until the leader misses its quorum.
    name: "moveInDoubt",
    themes: ["members", "elections"],
    strike(strike) {
      const { cluster, dice, later } = strike;
      const { requests } = cluster.operator;
      const { electionMs } = cluster.world.scenario;
      const leader = cluster.leader();
      const successor = dice.pickIfAny(cluster.live().filter((node) => node !== leader));
      if (leader?.machine.isReady !== true || successor === null) return false;
      cutOff({ ...strike, lastsMs: 3 * electionMs }, leader);
      const move = (to: SimNode, at: SimNode | null): void => {
        if (at?.state === "up") requests.moveLeader(at, to.id);
      };
      for (const timeouts of [0.5, 1.6]) later(timeouts * electionMs, () => move(successor, leader));
      later(5 * electionMs, () => move(leader, cluster.leader()));
      return true;
    },
  },
];

function cutOff({ cluster, lastsMs, undoLater }: Strike, node: SimNode): void {
  const { network, world } = cluster;
  if (world.phase !== "faults") return;
  world.trace.line("", () => `CUT: ${node.name} from all`);
  const mends = cluster
    .live()
    .flatMap(({ id }) => (id === node.id ? [] : [network.cut(node.id, id), network.cut(id, node.id)]));
  undoLater(() => {
    world.trace.line("", () => `MENDED: ${node.name} from all`);
    for (const mend of mends) mend();
  }, lastsMs);
}
