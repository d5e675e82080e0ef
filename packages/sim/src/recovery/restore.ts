/**
 * Simulates `quorate utl snapshot restore`: all machines are lost, and each member of a new cluster is built from the
 * same backup.
 */
import { Cluster, initialMembersOf } from "../cluster/cluster.ts";
import type { Backup } from "./backups.ts";
import { OfflineTools } from "./offline-tools.ts";
import { InitialStateOracle, lose, type Recovered, type Recovery } from "./recovery.ts";

/** Runs a restore. `backups` are the old cluster's backups, oldest first, and must not be empty. */
export async function restore(recovery: Recovery, backups: readonly Backup[]): Promise<Recovered> {
  const { old, sim, rng } = recovery;
  for (const node of old.live()) lose(old, node);
  const backup = rng.oneIn(2) ? backups.at(-1)! : rng.pick(backups);
  // Compute the smallest revision bump that takes the backup past the old cluster's revision, which the operator knows.
  // Add one more, for the case of a store that was never written to.
  const leastBump = old.ledger.revision - backup.revision + 2;
  const bumpRevision = rng.pick([0, 0, leastBump, leastBump + 1_000_000_000]);
  const bump = bumpRevision === 0 ? "" : `, with --bump-revision ${bumpRevision} --mark-compacted`;
  sim.trace.line("op", () => `RESTORES the backup of revision ${backup.revision}${bump}`);
  sim.count(bumpRevision === 0 ? "restores" : "restoresWithBump");
  sim.coverage.reach(`a restore ${bumpRevision === 0 ? "without" : "with"} a bump`);
  if (backup.revision < backups.at(-1)!.revision) sim.count("restoresOfOlderBackups");

  // If there are observers (read replicas), keep the old cluster ID, because only then does the new cluster admit them.
  // The ID stays the same if the members use the old cluster token at the old addresses, which gives them their old
  // member IDs.
  const initialMembers = sim.hasObservers
    ? initialMembersOf(sim.config.memberCount)
    : initialMembersOf(rng.pick([1, 3, 3]), rng.pick(["etcd-cluster", "restored"]));
  // Change the history ID (which tells observers that the data was restored) only if there is no revision bump. With a
  // bump the ID stays the same, to test that observers detect the restore from log positions alone, as observers
  // without a history ID must.
  if (bumpRevision === 0) sim.historyId++;
  const next = new Cluster(sim, initialMembers);
  for (const { name, disk } of next.nodes) {
    const tools = new OfflineTools(sim, rng);
    await tools.build({ snapshotPath: tools.putSnapshot(backup.file), bumpRevision }, initialMembers.get(name)!, disk);
  }
  next.ledger.continueFrom(old.ledger, backup);
  return { next, actors: [new InitialStateOracle(recovery, next, backup, bumpRevision)] };
}
