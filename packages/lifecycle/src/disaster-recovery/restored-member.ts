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
  createWal,
  type Platform,
} from "@quorate/member";
import { decodeWitness, encodeMember, idText, type Member } from "@quorate/membership";
import { Backend, type Storage, type StoragePlatform, type Table, type TableChange } from "@quorate/mvcc";
import { type Log, NO_BYTES, silentLog } from "@quorate/platform";
import { EMPTY_CONF_STATE, index, type Term, term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { type History, restoredHistoryId } from "../identity/history.ts";
import { newIdentity, writeFirstIdentity } from "../identity/member-identity.ts";
import { closeDatabase, commitRows, databaseFromSnapshot } from "./database-steps.ts";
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
 * WAL. Both directories must exist.
 */
export async function buildMember(
  memberDirectory: string,
  walDirectory: string,
  { snapshotPath, bumpRevision, removedIds = [], rows = [], origin }: Contents,
  bootstrap: Bootstrap,
  platform: Platform & { readonly storage: StoragePlatform },
): Promise<void> {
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
    await commitRows(storage, newClusterChanges(storage, bootstrap));
    const removals = [...new Set(removedIds)].map(
      (id): TableChange => ({ table: "members_removed", key: Buffer.from(idText(id)), value: Buffer.from("removed") }),
    );
    if (removals.length + rows.length > 0) await commitRows(storage, [...removals, ...rows]);
  } finally {
    await closeDatabase(storage);
  }
  await buildLog(walDirectory, bootstrap, platform);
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
  const revision = Buffer.alloc(REVISION_BYTES);
  revision.writeBigUInt64BE(BigInt(raised));
  revision.write("_", 8, "latin1");
  backend.put("meta", Buffer.from("scheduledCompactRev"), revision);
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  await new Promise<void>((done, failed) => backend.flush((error) => (error === null ? done() : failed(error))));
}

/** The size of an encoded revision: main as u64be, "_", sub as u64be. */
const REVISION_BYTES = 17;

/** Returns the latest revision in the storage, or 0. Uses binary search, because a scan would read every record. */
function latestRevisionOf(storage: Storage): number {
  let latest = 0;
  for (let end = Number.MAX_SAFE_INTEGER; latest < end; ) {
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

function newClusterChanges(storage: Storage, bootstrap: Bootstrap): TableChange[] {
  const entries = bootstrapEntries(bootstrap);
  const changes: TableChange[] = [];
  const members = new Map<string, Member>(bootstrap.members.map((member) => [idText(member.id), member]));
  for (const table of ["members", "members_removed"] as const) {
    for (const key of keysOf(storage, table)) {
      if (table === "members" && members.has(Buffer.from(key).toString())) continue;
      changes.push({ table, key, value: null });
    }
  }
  for (const [id, member] of members) {
    changes.push({ table: "members", key: Buffer.from(id), value: Buffer.from(encodeMember(member)) });
  }
  const meta: [Uint8Array, Uint8Array][] = [
    [Buffer.from("consistent_index"), bigEndian64(entries.length)],
    [Buffer.from("term"), bigEndian64(FIRST_TERM)],
    [CONF_STATE_KEY, Buffer.from(confStateJson(confStateOf(bootstrap)))],
  ];
  for (const [key, value] of meta) changes.push({ table: "meta", key, value });
  return changes;
}

const FIRST_TERM: Term = term(1);

function confStateOf({ members }: Bootstrap): typeof EMPTY_CONF_STATE {
  return { ...EMPTY_CONF_STATE, voters: members.map(({ id }) => id) };
}

function keysOf(storage: Storage, table: Table): Uint8Array[] {
  const keys: Uint8Array[] = [];
  storage.scan(table, (key) => keys.push(Uint8Array.from(key)));
  return keys;
}

function bigEndian64(value: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

/**
 * Creates the WAL of a restored member. The WAL has no bootstrap entries, because the database has already applied
 * them. It starts with a snapshot record instead.
 */
async function buildLog(directory: string, bootstrap: Bootstrap, platform: Platform): Promise<void> {
  createWal(bootstrap, directory, { ...platform, log: silentLog });
  const { disk, log, segmentBytes } = platform;
  const { wal } = Wal.open({ disk, directory, log, ...(segmentBytes === undefined ? {} : { segmentBytes }) });
  try {
    const entries = bootstrapEntries(bootstrap);
    const confState = Buffer.from(confStateJson(confStateOf(bootstrap)));
    const mark = { index: index(entries.length), term: FIRST_TERM, confState };
    await new Promise<void>((done, failed) => {
      wal.replaceWithSnapshot(mark, bootstrapHardState(entries), (error) => (error === null ? done() : failed(error)));
    });
  } finally {
    await new Promise<void>((resolve) => wal.close(resolve));
  }
}
