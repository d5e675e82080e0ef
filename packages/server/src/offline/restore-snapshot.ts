/**
 * `quorate utl snapshot restore`: makes the data directory of a new cluster's member from a snapshot file, etcd's or ours. The keys
 * stay, and the members are replaced. Every member of the new cluster is restored from the same file, so all of them begin with the
 * same state and the same log.
 *
 *     snapshot ─▶ member/db    the file's contents, with new members, indexes and configuration
 *                 member/wal   a snapshot mark in place of the entries that add the members
 *
 * Invariants:
 *  - the data directory appears whole and durable, or not at all; the snapshot is only read;
 *  - the log begins after the restored state, which is in no log. So a member that joins later gets a snapshot, and a member that
 *    has lost its database is refused at a start instead of beginning with an empty one;
 *  - no member of the old cluster is left, or it would count for the new one's quorum. Leases, users and alarms stay;
 *  - clients may have seen newer revisions than the snapshot has. With --bump-revision the new cluster continues above those, and
 *    everything before is compacted, so that no client sees an old revision with other contents.
 *
 * unfinished-member.ts says how the directory gets its name, and what becomes of a restore that was killed.
 */
import { join } from "node:path";
import {
  type Bootstrap,
  bootstrapEntries,
  bootstrapHardState,
  CONF_STATE_KEY,
  confStateJson,
  createLog,
  type World,
} from "@quorate/member";
import { encodeMember, idText, type Member, parseUrls } from "@quorate/membership";
import { Backend, type Storage, type Table, type TableChange } from "@quorate/mvcc";
import { EMPTY_CONF_STATE, index, type Term, term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { type Log, NO_BYTES, silentLog } from "@quorate/world";
import { configuredMember } from "../bootstrap/discover-cluster.ts";
import { machineNames } from "../bootstrap/discovery-world.ts";
import { parseClusterMap } from "../config/bootstrap.ts";
import { MachineClock, MachineTimers } from "../world/clock.ts";
import { NodeDisk } from "../world/disk.ts";
import { MachineRandom } from "../world/random.ts";
import { RefusedError, withFile } from "./errors.ts";
import { SnapshotSource } from "./snapshot-source.ts";
import { closeDatabase, commitRows, databaseFromSnapshot } from "./stopped-member.ts";
import { UnfinishedMember } from "./unfinished-member.ts";

/** The flags of `etcdutl snapshot restore`. */
export interface RestoreOptions {
  readonly snapshotPath: string;
  readonly name: string;
  readonly dataDirectory: string;
  /** null: inside the data directory. */
  readonly walDirectory: string | null;
  readonly initialCluster: string;
  readonly initialClusterToken: string;
  readonly initialAdvertisePeerUrls: string;
  readonly skipsHashCheck: boolean;
  /** Is added to the latest revision, and everything before is compacted; 0: neither happens. */
  readonly bumpRevision: number;
  /** Size of the log's segments; default: see packages/wal. */
  readonly segmentBytes?: number;
}

/**
 * Rejects with Error for a bad URL, with BootstrapError for a configuration that makes no sense, with RefusedError if a directory
 * is not free or the revision cannot be raised so far, and with FileError, DigestError, SnapshotDamagedError or SnapshotError (such
 * as no space) for the file. Nothing is left behind then.
 */
export async function restoreSnapshot(options: RestoreOptions, log: Log): Promise<void> {
  const { snapshotPath, dataDirectory, walDirectory, segmentBytes } = options;
  const world: World = {
    disk: new NodeDisk(),
    clock: new MachineClock(),
    timers: new MachineTimers(),
    random: new MachineRandom(),
    log,
    raftLog: log,
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
  };
  const bootstrap = await bootstrapOf(options, world);
  const made = await prepare(options, world);
  const fields = {
    path: snapshotPath,
    "wal-dir": walDirectory ?? join(dataDirectory, "member/wal"),
    "data-dir": dataDirectory,
  };
  try {
    log.info("restoring snapshot", fields);
    checkDigest(options);
    await buildMember(`${made.directory}/member`, made.walDirectory, options, bootstrap, world);
    made.putInPlace();
  } catch (error) {
    made.discard();
    throw error;
  }
  log.info("restored snapshot", {
    ...fields,
    "local-member-id": idText(bootstrap.memberId),
    "cluster-id": idText(bootstrap.clusterId),
  });
}

function bootstrapOf(options: RestoreOptions, world: World): Promise<Bootstrap> {
  const { name, initialCluster, initialClusterToken, initialAdvertisePeerUrls } = options;
  const config = {
    name,
    advertisePeerUrls: parseUrls(initialAdvertisePeerUrls).map(({ text }) => text),
    initialCluster: parseClusterMap(initialCluster),
    initialClusterToken,
  };
  return configuredMember(config, { ...world, names: machineNames });
}

function checkDigest({ snapshotPath, skipsHashCheck }: RestoreOptions): void {
  const source = new SnapshotSource(snapshotPath);
  try {
    if (!skipsHashCheck) source.checkDigest();
  } finally {
    source.close();
  }
}

/** Makes empty directories beside the places where the member will go. */
function prepare({ dataDirectory, walDirectory }: RestoreOptions, world: World): Promise<UnfinishedMember> {
  return withFileAsync("mkdir", dataDirectory, () => {
    return UnfinishedMember.prepare({
      target: dataDirectory,
      walTarget: walDirectory,
      takesEmptyWal: false,
      disk: world.disk,
      refuse: (place) => {
        return new RefusedError(
          place === "wal-dir"
            ? `wal-dir ${JSON.stringify(walDirectory)} exists`
            : `data-dir ${JSON.stringify(dataDirectory)} not empty or could not be read`,
        );
      },
    });
  });
}

async function withFileAsync<Result>(operation: string, path: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action();
  } catch (error) {
    return withFile(operation, path, () => {
      throw error;
    });
  }
}

/** What the members of a new cluster begin with. */
interface Contents extends Pick<RestoreOptions, "snapshotPath" | "bumpRevision"> {
  /** Ids that no member may have. Default: none. */
  readonly removedIds?: readonly bigint[];
  /** More rows for the small tables. Default: none. */
  readonly rows?: readonly TableChange[];
}

/**
 * Makes the database from the snapshot, with the members, indexes and configuration of the new cluster, and its log. Both directories
 * must exist.
 */
export async function buildMember(
  memberDirectory: string,
  walDirectory: string,
  { snapshotPath, bumpRevision, removedIds = [], rows = [] }: Contents,
  bootstrap: Bootstrap,
  world: World,
): Promise<void> {
  const storage = await databaseFromSnapshot(snapshotPath, `${memberDirectory}/db`);
  try {
    if (bumpRevision > 0) await raiseRevision(storage, bumpRevision, world.log);
    await commitRows(storage, newClusterChanges(storage, bootstrap));
    const removals = [...new Set(removedIds)].map(
      (id): TableChange => ({ table: "members_removed", key: Buffer.from(idText(id)), value: Buffer.from("removed") }),
    );
    if (removals.length + rows.length > 0) await commitRows(storage, [...removals, ...rows]);
  } finally {
    await closeDatabase(storage);
  }
  await buildLog(walDirectory, bootstrap, world);
}

/** Writes an empty record at the raised revision, and schedules a compaction up to it, which the first start carries out. */
async function raiseRevision(storage: Storage, amount: number, log: Log): Promise<void> {
  const latest = latestRevisionOf(storage);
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

/** main as u64be, "_", sub as u64be. */
const REVISION_BYTES = 17;

function latestRevisionOf(storage: Storage): number {
  let latest = 0;
  storage.scanRecords(0, 0, {
    visit: (main) => {
      latest = main;
      return true;
    },
  });
  return latest;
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

/** Makes a log with a snapshot mark in place of the entries that begin the cluster, which the database has applied already. */
async function buildLog(directory: string, bootstrap: Bootstrap, world: World): Promise<void> {
  createLog(bootstrap, directory, { ...world, log: silentLog });
  const { disk, log, segmentBytes } = world;
  const { wal } = Wal.open({ disk, directory, log, ...(segmentBytes === undefined ? {} : { segmentBytes }) });
  try {
    const entries = bootstrapEntries(bootstrap);
    const confState = Buffer.from(confStateJson(confStateOf(bootstrap)));
    const mark = { index: index(entries.length), term: FIRST_TERM, confState };
    await new Promise<void>((done, failed) => {
      wal.replaceWithSnapshot(mark, bootstrapHardState(entries), (error) => (error === null ? done() : failed(error)));
    });
  } finally {
    wal.close();
  }
}
