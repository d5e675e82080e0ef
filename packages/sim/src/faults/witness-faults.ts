/**
 * Faults of a witness's storage, and partitions that make the members depend on it. A healthy cluster seldom calls the
 * storage, so half of the storage faults come with such a partition.
 */
import { NO_NODE, newWitnessRecord } from "@quorate/raft";
import { probe, probeRead } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import type { WitnessOperation } from "../cluster/witness-storage.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { cut } from "./network-faults.ts";

export const WITNESS_FAULTS: readonly Fault[] = [
  storageFault("witnessSlow", "IS SLOW", ({ cluster, rng, undoLater }, operation) => {
    const delayMs = (): number => cluster.sim.config.electionMs * rng.between(0, rng.pick([0.2, 0.5, 1.5]));
    undoLater(() => undoLater(operation.execute(), delayMs()), delayMs());
  }),
  storageFault("witnessUnreachable", "IS UNREACHABLE", failOrTimeOut),
  storageFault("witnessResponsesLost", "LOSES THE RESPONSES TO WRITES", (context, operation) => {
    const { record } = operation.witness;
    const respond = operation.execute();
    if (operation.witness.record === record || context.rng.oneIn(4)) return respond();
    context.cluster.sim.count("witnessWritesUnconfirmed");
    failOrTimeOut(context, operation);
  }),
  storageFault("witnessWritesDelayed", "APPLIES WRITES LATE", (context, operation) => {
    const { cluster, rng, lastsMs } = context;
    if (!operation.isWrite) return operation.execute()();
    applyLate(context, operation, rng.between(0, rng.pick([1, 3, 10])));
    failOrTimeOut(context, operation);
    if (rng.oneIn(4)) cluster.serviceManager.end(operation.node, "crash", lastsMs);
  }),
  storageFault("witnessMissing", "HAS NO RECORD", (_context, operation) => operation.execute(null)()),
  storageFault("witnessForeign", "HAS A FOREIGN RECORD", ({ rng }, operation) => {
    const { record } = operation.witness;
    const foreign = newWitnessRecord({ ...record, [rng.pick(["clusterId", "witnessId"])]: 0xf0n });
    operation.execute({ ...foreign, sequence: record.sequence })();
  }),
  {
    // One process finds the version before the newest that it has seen. It then shuns the witness until it is restarted.
    name: "witnessRolledBack",
    profiles: ["witness"],
    inject(context) {
      const { cluster, victim, undoLater } = context;
      if (victim.state !== "up") return false;
      const { process, member } = victim;
      const witness = cluster.witnesses.get(member.state.membership.witness?.id ?? NO_NODE);
      const old = witness?.oldRecords[(member.consensus.witnessStatus?.sequence ?? 0) - 1];
      if (old === undefined) return false;
      const lastsMs = context.lastsMs + cluster.sim.config.electionMs;
      intercept({ ...context, lastsMs }, victim, "IS ROLLED BACK", (_context, operation) =>
        operation.execute(operation.witness === witness && !process.isEnded ? old : undefined)(),
      );
      cutInHalves(context, lastsMs);
      undoLater(() => process.isEnded || cluster.serviceManager.end(victim, "kill", 0), lastsMs);
      return true;
    },
  },
  {
    // Partitions the cluster into halves, and then fails the leader, before or after it has engaged the witness.
    name: "halves",
    profiles: ["witness"],
    isAlwaysEnabled: true,
    inject(context) {
      const { cluster, rng, later, lastsMs } = context;
      const { electionMs } = cluster.sim.config;
      const leader = cutInHalves(context, lastsMs + 3 * electionMs);
      if (leader === null) return false;
      if (rng.oneIn(2)) context.blockNewFaults(4 * electionMs);
      later(
        rng.between(0, 1.5 * electionMs),
        () => leader.state === "up" && rng.pick(LEADER_FAILURES)(context, leader),
      );
      return true;
    },
  },
  {
    // Both halves campaign, and their requests reach the storage at the same moment.
    name: "voteRace",
    profiles: ["witness"],
    inject(context) {
      const { cluster, undoLater } = context;
      const { time, config } = cluster.sim;
      const leader = cutInHalves(context, 4 * config.electionMs);
      if (leader === null) return false;
      cluster.serviceManager.end(leader, "crash", 0);
      context.blockNewFaults(3 * config.electionMs);
      const lastsMs = 2 * config.electionMs;
      const untilMs = time.nowMs + lastsMs;
      intercept({ ...context, lastsMs }, null, "STALLS", (_context, operation) =>
        undoLater(() => operation.execute()(), Math.max(0, untilMs - time.nowMs)),
      );
      return true;
    },
  },
  {
    // The leader is paused or down while the other half raises the witness's term, and returns to the partition.
    name: "staleTerm",
    profiles: ["witness"],
    inject(context) {
      const { cluster, rng } = context;
      const { electionMs } = cluster.sim.config;
      const leader = cutInHalves(context, 6 * electionMs);
      if (leader === null) return false;
      context.blockNewFaults(4 * electionMs);
      if (rng.oneIn(2)) return pause(context, leader);
      cluster.serviceManager.end(leader, "crash", 4 * electionMs);
      return intercept({ ...context, lastsMs: 6 * electionMs }, null, "CONFIRMS NO WRITE", (_context, operation) => {
        if (operation.isWrite) operation.fail();
        operation.execute()();
      });
    },
  },
  {
    // The leader needs the witness again while the write of its release is still in flight.
    name: "lateRelease",
    profiles: ["witness"],
    inject(context) {
      const { cluster, rng, undoLater } = context;
      const { electionMs } = cluster.sim.config;
      const leader = cutInHalves(context, electionMs);
      if (leader === null) return false;
      context.blockNewFaults(5 * electionMs);
      const stop = cluster.witnesses.intercept((operation) => {
        const { lastIndex, leaderTerm } = operation.witness.record;
        if (!operation.isWrite || operation.node !== leader || leader.state !== "up") return false;
        if (lastIndex !== null || leaderTerm !== leader.raft.term) return false;
        stop();
        cluster.sim.trace.line(leader.name, () => "ITS WRITE TO THE WITNESS IS DELAYED");
        cutInHalves(context, 4 * electionMs);
        undoLater(operation.fail, electionMs * rng.between(0.5, 1));
        applyLate(context, operation, rng.between(0.5, 2.5));
        return true;
      });
      undoLater(stop, 5 * electionMs);
      return true;
    },
  },
];

/**
 * For three voters and a witness. The leader engages the witness, cannot release it, and is asked to remove itself. If it
 * commits that, its machine is decommissioned before the others learn of the commit, so they need the witness's vote.
 */
export const ENGAGED_LEADER_REMOVAL: Fault = {
  name: "engagedRemoval",
  profiles: [],
  inject(context) {
    const { cluster, rng, later, undoLater } = context;
    const { sim, operator, network } = cluster;
    const { electionMs } = sim.config;
    const leader = cutInHalves(context, electionMs);
    if (leader === null) return false;
    const lastsMs = 3 * electionMs;
    context.blockNewFaults(electionMs + lastsMs);
    const applying = (): void => {
      const { members } = operator.history.latest;
      if (members.length < 2 || members.some(({ id }) => id === leader.id)) return;
      // Stalls that never end also lose the messages in transit.
      for (const { id } of members) network.stall(leader.id, id);
      sim.time.after(0, () => operator.replace(leader));
    };
    later(electionMs, () => {
      if (!rng.oneIn(4)) intercept({ ...context, lastsMs }, leader, "IS UNREACHABLE", failOrTimeOut);
      undoLater(cluster.listen({ applying }), lastsMs);
      for (const timeouts of [0.5, 1, 2]) later(timeouts * electionMs, () => removeItself(context, leader));
    });
    return true;
  },
};

const LEADER_FAILURES: readonly ((context: FaultContext, leader: SimNode) => void)[] = [
  () => {},
  ({ cluster, lastsMs }, leader) => cluster.serviceManager.end(leader, "crash", lastsMs),
  (context, leader) => intercept(context, leader, "IS UNREACHABLE", failOrTimeOut),
  pause,
  removeItself,
];

function removeItself({ cluster: { operator } }: FaultContext, leader: SimNode): void {
  const isServing = leader.state === "up" && leader.machine.isReady;
  if (operator.allowsChanges && isServing) operator.requests.remove(leader, leader.id);
}

function pause({ cluster, rng, undoLater }: FaultContext, { name, process }: SimNode): void {
  if (process.isSuspended) return;
  cluster.sim.trace.line(name, () => "PAUSES");
  process.suspend(rng.oneIn(4));
  undoLater(() => process.resume(), cluster.sim.config.electionMs * rng.between(1.5, 3));
}

type Handler = (context: FaultContext, operation: WitnessOperation) => void;

/** Returns a fault under which `handle` performs the operations of the victim, or of all members. */
function storageFault(name: string, text: string, handle: Handler): Fault {
  return {
    name,
    profiles: ["witness"],
    inject(context) {
      const { cluster, victim, rng } = context;
      const { electionMs } = cluster.sim.config;
      const lastsMs = context.lastsMs + electionMs;
      intercept({ ...context, lastsMs }, rng.oneIn(2) ? victim : null, text, handle);
      if (rng.oneIn(2)) cutInHalves(context, electionMs + rng.between(0, 1.5 * lastsMs));
    },
  };
}

/** Passes the operations of `node`, or of all members if it is null, to `handle` for the fault's duration. */
function intercept(context: FaultContext, node: SimNode | null, text: string, handle: Handler): void {
  const { cluster, lastsMs, undoLater } = context;
  cluster.sim.trace.line(node?.name ?? "", () => `THE WITNESS ${text} for ${lastsMs.toFixed(0)} ms`);
  const stop = cluster.witnesses.intercept((operation) => {
    if (node !== null && operation.node !== node) return false;
    handle(context, operation);
    return true;
  });
  undoLater(stop, lastsMs);
}

function failOrTimeOut({ rng }: FaultContext, operation: WitnessOperation): void {
  if (!rng.oneIn(3)) operation.fail();
}

/** Applies a write after this many election timeouts, or when all faults heal. */
function applyLate({ cluster: { sim }, undoLater }: FaultContext, operation: WitnessOperation, timeouts: number): void {
  const { process } = operation.node;
  undoLater(() => {
    const { record } = operation.witness;
    operation.execute()();
    if (operation.witness.record === record) return;
    sim.count("witnessWritesLate");
    if (process.isEnded) sim.count("witnessWritesAfterCrash");
  }, timeouts * sim.config.electionMs);
}

/** Partitions the members into halves, and sends the leader a few requests meanwhile. Returns the leader, if any. */
function cutInHalves(context: FaultContext, lastsMs: number): SimNode | null {
  const { cluster, rng, later } = context;
  const leader = cluster.leader();
  if (leader === null) return null;
  const near = [leader];
  const far = cluster.live().filter((node) => node !== leader);
  while (far.length > near.length + 1) near.push(...far.splice(rng.below(far.length), 1));
  cut({ ...context, lastsMs }, near, far, "both ways");
  for (let left = rng.pick([0, 3]); left > 0; left--) {
    later(rng.between(0, lastsMs), () => rng.pick([probe, probeRead])(cluster, leader, () => {}));
  }
  return leader;
}
