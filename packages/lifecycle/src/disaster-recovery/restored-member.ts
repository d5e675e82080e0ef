/**
 * Builds the database and WAL of a new cluster's member from a snapshot, on a real or simulated disk. The caller
 * installs the result: restore-snapshot.ts for a restore, or recovery/recovery-target.ts for `cluster rescue` (recovery
 * from quorum loss). restore-snapshot.ts lists the invariants.
 */

import {
  type Bootstrap,
  bootstrapEntries,
  bootstrapHardState,
  CONF_STATE_KEY,
  confStateJson,
  type Platform,
} from "@quorate/member";
import { decodeWitness, encodeMember, idText } from "@quorate/membership";
import { Backend, type Storage, type StoragePlatform, type TableChange } from "@quorate/mvcc";
import { type Log, NO_BYTES, settled } from "@quorate/platform";
import { EMPTY_CONF_STATE, index, term } from "@quorate/raft";
import { type History, restoredHistoryId } from "../identity/history.ts";
import { newIdentity, writeFirstIdentity } from "../identity/member-identity.ts";
import {
  closeDatabase,
  commitRows,
  databaseFromSnapshot,
  type FirstLog,
  missingVersionRows,
  writeWal,
} from "./database-steps.ts";
import { RefusedError } from "./refused-error.ts";

/** The initial data of a new cluster's members. */
export interface Contents {
  readonly snapshotPath: string;
  /**
   * The amount to add to the latest revision. All earlier revisions are then compacted. 0 disables both the bump and
   * the compaction.
   */
  readonly bumpRevision: number;
  /** Member IDs to mark as removed, so that they cannot be reused. Default: none. */
  readonly removedIds?: readonly bigint[];
  /** Additional rows for the metadata tables. Default: none. */
  readonly rows?: readonly TableChange[];
  /** How and when the new cluster was created. Default: by a restore at the current time, with no former members. */
  readonly origin?: Pick<History, "atMs" | "by" | "formerUrls">;
}

/**
 * Creates the database from the snapshot, with the new cluster's members, indexes and configuration, and creates the
 * WAL. Both directories must exist. Their new entries are durable when this resolves.
 */
export async function buildMember(
  memberDirectory: string,
  walDirectory: string,
  { snapshotPath, bumpRevision, removedIds = [], rows = [], origin }: Contents,
  bootstrap: Bootstrap,
  platform: Platform & { readonly storage: StoragePlatform },
): Promise<void> {
  // The WAL lacks the entries that add the members, because the database has applied them.
  const added = bootstrapEntries(bootstrap);
  const log = {
    start: { index: index(added.length), term: term(1) },
    confState: { ...EMPTY_CONF_STATE, voters: bootstrap.members.map(({ id }) => id) },
    entries: [],
    hardState: bootstrapHardState(added),
  };
  const storage = await databaseFromSnapshot(snapshotPath, `${memberDirectory}/db`, platform.storage);
  try {
    const revision = latestRevisionOf(storage);
    const id = restoredHistoryId(bootstrap.clusterId, revision + bumpRevision);
    const unusedAtRevision = Math.max(1, revision + bumpRevision);
    const history: History = {
      id,
      unusedAtRevision,
      ...(origin ?? { by: "restore", atMs: platform.clock.wallMs(), formerUrls: [] }),
    };
    writeFirstIdentity(memberDirectory, newIdentity(bootstrap, history), platform.disk);
    if (bumpRevision > 0) await raiseRevision(storage, revision, bumpRevision, platform.log);
    warnOfWitness(storage, platform.log);
    await commitRows(storage, [...newClusterChanges(storage, bootstrap, log), ...missingVersionRows(storage)]);
    const removals = [...new Set(removedIds)].map(
      (id): TableChange => ({ table: "members_removed", key: Buffer.from(idText(id)), value: Buffer.from("removed") }),
    );
    if (removals.length + rows.length > 0) await commitRows(storage, [...removals, ...rows]);
  } finally {
    await closeDatabase(storage);
  }
  await writeWal(walDirectory, bootstrap, log, platform);
}

/**
 * Writes an empty record at the bumped revision, and schedules a compaction up to that revision. The member's first
 * start performs the compaction.
 */
async function raiseRevision(storage: Storage, latest: number, amount: number, log: Log): Promise<void> {
  const raised = latest + amount;
  if (!Number.isSafeInteger(raised)) {
    throw new RefusedError(`--bump-revision ${amount} takes revision ${latest} beyond 2^53`);
  }
  log.info("bumping latest revision", {
    "latest-revision": latest,
    "bump-amount": amount,
    "new-latest-revision": raised,
  });
  const backend = new Backend({ storage });
  backend.append(raised, 0, false, NO_BYTES, 0, 0);
  log.info("marking revision compacted", { revision: raised });
  // An encoded revision is the main part, "_" and the sub part.
  const revision = Buffer.concat([bigEndian64(raised), Buffer.from("_"), bigEndian64(0)]);
  backend.put("meta", Buffer.from("scheduledCompactRev"), revision);
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  await settled((done) => backend.flush(done));
}

/** Returns the latest revision in the storage, or 0. Uses binary search, because a scan would read every record. */
function latestRevisionOf(storage: Storage): number {
  let latest = 0;
  for (let end = Number.MAX_SAFE_INTEGER; latest < end;) {
    const middle = latest + Math.ceil((end - latest) / 2);
    let found = 0;
    storage.scanRecords(middle, 0, {
      visit: (main) => {
        found = main;
        return false;
      },
    });
    if (found === 0) end = middle - 1;
    else latest = found;
  }
  return latest;
}

/** A restore from a file cannot know whether the snapshot's cluster stays in use, so it leaves the witness's record. */
function warnOfWitness(storage: Storage, log: Log): void {
  storage.scan("members", (_key, value) => {
    const witness = decodeWitness(Buffer.from(value).toString());
    if (witness === null) return;
    log.warn(
      "the restored cluster has no witness, but a member of the snapshot's cluster can still lead with the old one",
      {
        location: witness.location,
        advice: `unless that cluster stays in use, delete the record there whose name contains ${idText(witness.id)}; "quorate cluster witness LOCATION" adds a new witness`,
      },
    );
  });
}

function newClusterChanges(storage: Storage, { members }: Bootstrap, { start, confState }: FirstLog): TableChange[] {
  const changes: TableChange[] = [];
  for (const table of ["members", "members_removed"] as const) {
    storage.scan(table, (key) => {
      const isKept = table === "members" && members.some(({ id }) => idText(id) === Buffer.from(key).toString());
      if (!isKept) changes.push({ table, key: Uint8Array.from(key), value: null });
    });
  }
  for (const member of members)
    changes.push({ table: "members", key: Buffer.from(idText(member.id)), value: Buffer.from(encodeMember(member)) });
  const meta: [Uint8Array, Uint8Array][] = [
    [Buffer.from("consistent_index"), bigEndian64(start.index)],
    [Buffer.from("term"), bigEndian64(start.term)],
    [CONF_STATE_KEY, Buffer.from(confStateJson(confState))],
  ];
  for (const [key, value] of meta) changes.push({ table: "meta", key, value });
  return changes;
}

function bigEndian64(value: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}
