/**
 * Faults for observers (read replicas outside the Raft membership). These are the member faults that do not depend on
 * voting or membership, plus three faults that are specific to observers.
 */
import { probe } from "../clients/liveness-probe.ts";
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
      probe(cluster, victim, () => {});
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
