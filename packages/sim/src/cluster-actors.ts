/**
 * Creates the actors of a simulated cluster: its clients, fault injectors and oracles (checkers of guarantees). Each
 * actor decides for itself whether it is active and how often it acts, based on the simulation's seed and fault profile
 * (the mix of faults).
 */
import type { ActiveCluster, Actor } from "./actor.ts";
import { AuthWorkload } from "./clients/auth-workload.ts";
import { KvWorkload } from "./clients/kv-workload.ts";
import { LargeValueClient } from "./clients/large-value-client.ts";
import { leaseActorsOf } from "./clients/lease-workload.ts";
import type { Cluster } from "./cluster/cluster.ts";
import { DiskFaultTriggers } from "./cluster/disk-fault-triggers.ts";
import { CrashPoints } from "./faults/crash-points.ts";
import { FlakyMachine } from "./faults/flaky-machine.ts";
import { Nemesis } from "./faults/nemesis.ts";
import { createGrayActors } from "./gray/gray-run.ts";
import { MachineProvisioning } from "./operator/machine-provisioning.ts";
import { MemberChanges } from "./operator/member-changes.ts";
import { ObserverProvisioning } from "./operator/observer-provisioning.ts";
import { VersionUpgrades } from "./operator/version-upgrades.ts";
import { WitnessChanges } from "./operator/witness-changes.ts";
import { CorruptionAlarms } from "./oracles/corruption-alarms.ts";
import { DiskCleanup } from "./oracles/disk-cleanup.ts";
import { EqualState } from "./oracles/equal-state.ts";
import { FlushAndSnapshotBounds } from "./oracles/flush-and-snapshot-bounds.ts";
import { LeaderRules } from "./oracles/leader-rules.ts";
import { Liveness } from "./oracles/liveness.ts";
import { MembershipRules } from "./oracles/membership.ts";
import { ObserverRules } from "./oracles/observer-rules.ts";
import { RepairRules } from "./oracles/repair-rules.ts";
import { ResourceLeaks } from "./oracles/resource-leaks.ts";
import { RevisionMetadataRules } from "./oracles/revision-metadata.ts";
import { WitnessRules } from "./oracles/witness-rules.ts";
import { Backups } from "./recovery/backups.ts";
import { ContinuousBackups } from "./recovery/continuous-backups.ts";
import { Disaster } from "./recovery/disaster.ts";
import { MistakenForce } from "./recovery/force-new-cluster.ts";
import { InheritedLeases } from "./recovery/inherited-leases.ts";
import { JoinTokens } from "./recovery/join-tokens.ts";
import { RaftCoverage } from "./search/raft-coverage.ts";

/**
 * Creates the clients, fault injectors and checkers of a simulated cluster. Also called for a cluster that came from a
 * disaster recovery (`ledger.era` above 0), which already has keys, leases and users.
 */
export function createActors(cluster: Cluster, active: ActiveCluster): Actor[] {
  if (cluster.sim.config.profile === "gray") return createGrayActors(cluster);

  const equalState = new EqualState(cluster, cluster.ledger);
  const backups = new Backups(cluster, equalState);
  new JoinTokens(cluster);
  const nemesis = new Nemesis(cluster);
  return [
    // Oracles, which check the cluster's guarantees
    equalState,
    new RevisionMetadataRules(cluster),
    new Liveness(cluster),
    new DiskCleanup(cluster),
    new FlushAndSnapshotBounds(cluster),
    new LeaderRules(cluster),
    new RaftCoverage(cluster),

    // Fault injectors
    nemesis,
    new FlakyMachine(cluster),
    new CrashPoints(cluster),
    new DiskFaultTriggers(cluster),
    new RepairRules(cluster),

    // Clients that read, write and watch keys
    new KvWorkload(cluster),
    new ResourceLeaks(cluster),
    new CorruptionAlarms(cluster),
    new LargeValueClient(cluster),

    // Clients and checkers for leases, locks and users. The lease checkers must see every grant, so they are omitted
    // after a disaster recovery (`era` above 0).
    ...(cluster.ledger.era === 0 ? leaseActorsOf(cluster, nemesis) : [new InheritedLeases(cluster)]),
    new AuthWorkload(cluster),

    // The simulated operator, and the oracles for membership changes and for the witness
    new MembershipRules(cluster),
    new MachineProvisioning(cluster),
    ...(cluster.sim.config.profile === "witness"
      ? [new WitnessRules(cluster), new WitnessChanges(cluster, nemesis)]
      : [new MemberChanges(cluster)]),
    ...(cluster.sim.config.features.has("witness") ? [new WitnessRules(cluster)] : []),
    new VersionUpgrades(cluster),
    cluster.operator,

    // Actors for observers (non-voting replicas), in runs that have observers
    ...(cluster.sim.hasObservers ? [new ObserverRules(cluster), new ObserverProvisioning(cluster)] : []),

    // Backups and disaster recovery
    ...(cluster.sim.spec.hasIncrements ? [new ContinuousBackups(cluster, equalState)] : []),
    new MistakenForce(cluster),
    new Disaster(cluster, active, backups, (next) => createActors(next, active)),
  ];
}
