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

  // Observers of the old cluster can connect to the restored cluster only if the cluster ID stays the same. So if there
  // are observers, restore with the old cluster token and the old addresses. That yields the old member IDs, and
  // therefore the old cluster ID.
  const initialMembers = sim.hasObservers
    ? initialMembersOf(sim.config.memberCount)
    : initialMembersOf(rng.pick([1, 3, 3]), rng.pick(["etcd-cluster", "restored"]));
  // An observer can detect a restore in two ways: by a changed history ID, or, if it has no history ID, from log
  // positions alone. Test both: change the history ID in restores without a revision bump, and keep it in restores with
  // one.
  if (bumpRevision === 0) sim.historyId++;
  const next = new Cluster(sim, initialMembers);
  for (const { name, disk } of next.nodes) {
    const tools = new OfflineTools(sim, rng);
    await tools.build({ snapshotPath: tools.putSnapshot(backup.file), bumpRevision }, initialMembers.get(name)!, disk);
  }
  return { next, actors: [new InitialStateOracle(recovery, next, backup, bumpRevision)] };
}
