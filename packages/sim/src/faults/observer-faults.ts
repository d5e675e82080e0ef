/**
 * Faults for observers. These are the member faults that do not depend on voting or membership, plus four faults that
 * are specific to observers.
 */
import { probe, probeRead } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import type { Fault } from "./fault.ts";
import { NETWORK_FAULTS } from "./network-faults.ts";
import { PROCESS_FAULTS } from "./process-faults.ts";

const SHARED = `crash kill stop pause clockJump split isolate oneWay blackHole flapping stall slowLink
  slowDisk hungDisk hungDatabase failedSync fullDisk noRoomForCopy cutShort killThenCrash`.split(/\s+/);

export const OBSERVER_FAULTS: readonly Fault[] = [
  ...[...PROCESS_FAULTS, ...NETWORK_FAULTS, ...DISK_FAULTS].filter(({ name }) => SHARED.includes(name)),
  {
    name: "brokenLines",
    profiles: [],
    inject({ cluster, victim, rng }) {
      for (const member of cluster.live().filter(() => !rng.oneIn(3))) {
        cluster.sim.trace.line(victim.name, () => `LOSES ITS REPLICATION STREAM to ${member.name}`);
        cluster.streams.cut(victim, member);
      }
    },
  },
  {
    // Delays the observer's proposals until after a leader change. The observer resends the proposals in the next term,
    // and then the delayed originals arrive too.
    name: "lateProposals",
    profiles: [],
    inject({ cluster, victim, rng, undoLater }) {
      const leader = cluster.leader();
      const next = rng.pickIfAny(cluster.runningMembers().filter((node) => node !== leader));
      if (leader === null || next === null) return false;
      const forMs = rng.between(0.3, 3) * cluster.sim.config.electionMs;
      cluster.sim.trace.line(victim.name, () => `MESSAGES FOR ${leader.name} ARE HELD BACK for ${forMs.toFixed(0)} ms`);
      undoLater(cluster.network.stall(victim.id, leader.id), forMs);
      probe(cluster, victim);
      cluster.operator.requests.moveLeader(leader, next.id);
      return true;
    },
  },
  {
    // Transfers the leadership, and hides the election from the old leader and the observer. The observer keeps sending
    // quorum reads, and only the deposed leader responds, with its old commit index.
    name: "readsAtDeposedLeader",
    profiles: [],
    inject({ cluster, victim, rng, later, undoLater }) {
      const leader = cluster.leader();
      const others = cluster.runningMembers().filter((node) => node !== leader);
      if (leader === null || others.length < 2) return false;
      const { electionMs } = cluster.sim.config;
      const next = rng.pick(others);
      const forMs = rng.between(1, 2) * electionMs;
      cluster.sim.trace.line(victim.name, () => `AND ${leader.name} WILL MISS THE ELECTION of ${next.name}`);
      undoLater(cluster.network.stall(next.id, victim.id), forMs);
      let isHidden = false;
      const trigger = (node: SimNode, name: string): void => {
        if (isHidden || node !== next || name !== "asks for votes") return;
        isHidden = true;
        for (const { id } of others)
          for (const to of [leader, victim]) undoLater(cluster.network.stall(id, to.id), forMs);
        for (let ms = 0; ms < electionMs; ms += electionMs / 10) later(ms, () => probeRead(cluster, victim));
      };
      undoLater(cluster.listen({ trigger }), electionMs);
      cluster.operator.requests.moveLeader(leader, next.id);
      return true;
    },
  },
  {
    // Destroys the observer. The operator starts a new one with an empty disk (operator/observer-provisioning.ts).
    name: "wipe",
    profiles: [],
    inject({ cluster, victim }) {
      cluster.sim.trace.line(victim.name, () => "IS WIPED");
      victim.retire();
    },
  },
];
