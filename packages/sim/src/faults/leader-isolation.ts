/**
 * A fault scenario that isolates the leader from its followers, and exploits the time before the leader notices. Most
 * Raft bugs need such a sequence of several events in the right order. Each alternative is chosen at random:
 *
 *   1. A read is in flight, and the leader is partitioned.
 *   2. The leader receives writes, and may be paused or get a slow disk.
 *   3. The other members hold an election. Then one of these happens:
 *      - Votes are lost a few times. The majority must then serve without the last candidate.
 *      - The new leader is immediately isolated too.
 *      - The new leader works for a while. The old leader receives a read and a write, and reconnects.
 *        Another isolation may follow.
 */
import { probe, probeRead } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { MAJORITY_LIVENESS } from "./majority-liveness.ts";

/** The scenario is abandoned if the other members elect no leader within this many election timeouts. */
const DEADLINE_TIMEOUTS = 8;

export const LEADER_ISOLATION: Fault = {
  name: "coup",
  profiles: ["elections", "reads"],
  isAlwaysEnabled: true,
  inject(context) {
    const leader = context.cluster.leader();
    if (leader === null || context.cluster.runningMembers().length < 3) return false;
    isolateLeader(context, leader, 3);
    return true;
  },
};

/** Runs the scenario against `leader`. `left` is the number of further isolations that may follow. */
function isolateLeader(context: FaultContext, leader: SimNode, left: number): void {
  const { cluster, rng, later } = context;
  const { network, electionMs } = cluster.sim.config;
  const ending = rng.pick(["livenessCheck", "next", "return", "return"] as const);
  // Usually block new faults for a while, because they would disrupt this leader isolation scenario.
  if (!rng.oneIn(4)) context.blockNewFaults((ending === "livenessCheck" ? 8 : 4) * electionMs);
  // Send no read if this scenario ends by checking that the majority still serves. In that ending, the isolated leader
  // must step down on its own, without seeing a later term.
  const hasRead = ending !== "livenessCheck" && rng.oneIn(2);
  const others = cluster.live().filter((node) => node !== leader);
  const links = new Undos(context);
  const machine = new Undos(context);
  cluster.sim.trace.line(
    leader.name,
    () => `IS ISOLATED: incoming messages are ${hasRead ? "held back" : "dropped"}, and outgoing ones are dropped`,
  );
  if (hasRead) probeRead(cluster, leader);
  for (const { id } of others)
    links.add(hasRead ? cluster.network.stall(id, leader.id) : cluster.network.cut(id, leader.id));
  later(hasRead ? 2 * network.delayMs + leader.timing.turnMs : 0, () => {
    for (const { id } of others) links.add(cluster.network.cut(leader.id, id));
    if (rng.oneIn(3)) slowDown(context, leader);
    write(context, leader, rng.pick([0, 1, 3, 30]));
    if (ending !== "livenessCheck" && rng.oneIn(2))
      later(rng.between(0, electionMs / 2), () => pause(context, leader, machine));
  });

  const reconnect = (): void => {
    cluster.sim.trace.line(leader.name, () => "RECONNECTS");
    probeRead(cluster, leader);
    probe(cluster, leader);
    const [first, second] = rng.oneIn(2) ? [links, machine] : [machine, links];
    first.run();
    later(rng.between(0, electionMs / 2), () => second.run());
    later(electionMs * rng.between(1, 2), () => {
      const next = cluster.leader();
      if (next !== null && left > 0 && rng.oneIn(2)) isolateLeader(context, next, left - 1);
    });
  };
  const waiting = new Undos(context);
  let failedElections = ending === "livenessCheck" ? rng.below(3) : 0;
  let lastTerm = 0;
  waiting.add(
    cluster.listen({
      trigger(node, name) {
        if (node === leader || name !== (ending === "livenessCheck" ? "asks for votes" : "elected")) return;
        if (node.raft.term === lastTerm) return;
        lastTerm = node.raft.term;
        if (failedElections-- > 0) loseVotes(context, node, electionMs / 2);
        else later(0, () => waiting.run() && proceed(node));
      },
    }),
  );
  later(DEADLINE_TIMEOUTS * electionMs, () => waiting.run() && reconnect());

  function proceed(successor: SimNode): void {
    if (ending === "livenessCheck") {
      loseVotes(context, successor, electionMs);
      later(electionMs, () => MAJORITY_LIVENESS.inject({ ...context, victim: successor }) || reconnect());
    } else if (ending === "next" && left > 0) {
      isolateLeader(context, successor, left - 1);
      later(rng.between(0, 3 * electionMs), reconnect);
    } else {
      write(context, successor, rng.pick([0, 3]));
      later(electionMs * rng.between(0.1, rng.pick([1, 4])), reconnect);
    }
  }
}

function loseVotes({ cluster, undoLater }: FaultContext, candidate: SimNode, forMs: number): void {
  cluster.sim.trace.line(candidate.name, () => "ITS VOTES GET LOST");
  for (const { id } of cluster.live()) undoLater(cluster.network.blackHole(id, candidate.id, "dropsAll"), forMs);
}

/** Sends writes a few milliseconds apart, so that they are appended to the log one by one. */
function write({ cluster, later }: FaultContext, node: SimNode, count: number): void {
  if (count > 0) cluster.sim.trace.line(node.name, () => `is sent ${count} writes that change no key`);
  for (let i = 0; i < count; i++) later(3 * i, () => probe(cluster, node));
}

function pause({ cluster }: FaultContext, { name, process }: SimNode, undos: Undos): void {
  if (process.isSuspended || undos.hasRun) return;
  cluster.sim.trace.line(name, () => "PAUSES");
  process.suspend(false);
  undos.add(() => process.resume());
}

function slowDown({ cluster, rng, undoLater }: FaultContext, { name, timing }: SimNode): void {
  const { electionMs, machine } = cluster.sim.config;
  cluster.sim.trace.line(name, () => "DISK IS SLOW");
  timing.diskMs = electionMs * rng.between(0.5, 4);
  undoLater(() => Object.assign(timing, { diskMs: machine.diskMs }), DEADLINE_TIMEOUTS * electionMs);
}

/** A group of undo functions that run together, at the latest when all faults heal. */
class Undos {
  hasRun = false;
  readonly #undos: (() => void)[] = [];

  constructor({ cluster, undoLater }: FaultContext) {
    undoLater(() => this.run(), 3 * DEADLINE_TIMEOUTS * cluster.sim.config.electionMs);
  }

  add(undo: () => void): void {
    if (this.hasRun) undo();
    else this.#undos.push(undo);
  }

  /** Runs the undo functions. Returns false if they have already run. */
  run(): boolean {
    if (this.hasRun) return false;
    this.hasRun = true;
    for (const undo of this.#undos) undo();
    return true;
  }
}
