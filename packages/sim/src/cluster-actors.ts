/** Everybody who acts on a cluster or judges it. Each decides from the world's theme and its own traits whether and how much. */
import type { Actor, Stage } from "./actor.ts";
import { Users } from "./clients/auth-workload.ts";
import { Workload } from "./clients/kv-workload.ts";
import { BulkClient } from "./clients/large-value-client.ts";
import { leaseActorsOf } from "./clients/lease-workload.ts";
import type { Cluster } from "./cluster/cluster.ts";
import { DiskMoments } from "./cluster/disk-fault-triggers.ts";
import { Cuts } from "./faults/crash-points.ts";
import { BadMachine } from "./faults/flaky-machine.ts";
import { Nemesis } from "./faults/nemesis.ts";
import { Machines } from "./operator/machine-provisioning.ts";
import { MemberChanges } from "./operator/member-changes.ts";
import { Observers } from "./operator/observer-provisioning.ts";
import { Versions } from "./operator/version-upgrades.ts";
import { CorruptionAlarms } from "./oracles/corruption-alarms.ts";
import { DiskAtRest } from "./oracles/disk-cleanup.ts";
import { EqualState } from "./oracles/equal-state.ts";
import { UpkeepRules } from "./oracles/flush-and-snapshot-bounds.ts";
import { LeaderRules } from "./oracles/leader-rules.ts";
import { Liveness } from "./oracles/liveness.ts";
import { MembershipRules } from "./oracles/membership.ts";
import { ObserverRules } from "./oracles/observer-rules.ts";
import { RepairRules } from "./oracles/repair-rules.ts";
import { Bounds } from "./oracles/resource-leaks.ts";
import { StampRules } from "./oracles/revision-metadata.ts";
import { Backups } from "./recovery/backups.ts";
import { Disaster } from "./recovery/disaster.ts";
import { MistakenForce } from "./recovery/force-new-cluster.ts";
import { InheritedLeases } from "./recovery/inherited-leases.ts";
import { Invitations } from "./recovery/join-tokens.ts";
import { RaftSituations } from "./search/raft-coverage.ts";

/** A cluster that a restore or a rescue has made gets a cast too. Its ledger's era is above 0, and it has keys, leases and users already. */
export function castOf(cluster: Cluster, stage: Stage): Actor[] {
  const equalState = new EqualState(cluster, cluster.ledger);
  const backups = new Backups(cluster, equalState);
  new Invitations(cluster);
  const nemesis = new Nemesis(cluster);
  return [
    // Oracles
    equalState,
    new StampRules(cluster),
    new Liveness(cluster),
    new DiskAtRest(cluster),
    new UpkeepRules(cluster),
    new LeaderRules(cluster),
    new RaftSituations(cluster),

    // Faults
    nemesis,
    new BadMachine(cluster),
    new Cuts(cluster),
    new DiskMoments(cluster),
    new RepairRules(cluster),

    // Keys and watches
    new Workload(cluster),
    new Bounds(cluster),
    new CorruptionAlarms(cluster),
    new BulkClient(cluster),

    // Leases, locks and users
    // These oracles have to see each lease granted.
    ...(cluster.ledger.era === 0 ? leaseActorsOf(cluster, nemesis) : [new InheritedLeases(cluster)]),
    new Users(cluster),

    // The operator
    new MembershipRules(cluster),
    new Machines(cluster),
    new MemberChanges(cluster),
    new Versions(cluster),
    cluster.operator,

    // Observers
    ...(cluster.sim.hasObservers ? [new ObserverRules(cluster), new Observers(cluster)] : []),

    // Backups and rescues
    new MistakenForce(cluster),
    new Disaster(cluster, stage, backups, (next) => castOf(next, stage)),
  ];
}
