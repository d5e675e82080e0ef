/**
 * Faults that meet a request of the operator halfway. A change of members or of the leader is in doubt for a few milliseconds only,
 * so these faults make the request themselves, and cut the leader off while it is under way.
 */
import type { SimNode } from "../cluster/node.ts";
import type { Fault, Strike } from "./fault.ts";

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
            strike.later(dice.between(0, 5), () => cluster.supervisor.end(leader, "crash", strike.lastsMs));
          else cutOff(strike, leader);
        },
      });
      strike.undoLater(stopObserving, world.scenario.electionMs);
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
