/** Finds the version of etcd to start on a data directory, for the advice of `quorate utl export-etcd`. */
import { RaftOp, RaftRequestView } from "@quorate/api";
import { ClusterVersionSetRequest } from "@quorate/api/messages";
import { BboltReader } from "@quorate/bbolt";
import { readEtcdLog } from "@quorate/etcd-wal";
import { membershipIn } from "@quorate/member";
import { compareVersions, isBefore, parseVersion, VERSIONS } from "@quorate/membership";
import { BboltStorage } from "@quorate/mvcc";
import { NO_BYTES, withFile } from "@quorate/platform";
import { type Entry, EntryType } from "@quorate/raft";
import { NodeDisk } from "../system/disk.ts";
import { problemOf } from "./etcd-entries.ts";
import { etcdDirectoryOf } from "./import-etcd.ts";

/**
 * Returns the oldest version of etcd that runs on etcd's files in these directories, such as "3.7". Throws the errors
 * of reading etcd's database and WAL.
 */
export function oldestEtcdFor(dataDirectory: string, walDirectory?: string): string {
  const etcd = etcdDirectoryOf(dataDirectory, walDirectory);
  const disk = new NodeDisk();
  return withFile(disk.open(etcd.databasePath, "read"), (file) => {
    const reader = new BboltReader(file);
    const meta = (key: string): Buffer => Buffer.from(reader.get(Buffer.from("meta"), Buffer.from(key)) ?? NO_BYTES);
    const applied = meta("consistent_index");
    const appliedIndex = applied.length === 8 ? Number(applied.readBigUInt64BE()) : 0;
    const { entries } = readEtcdLog({ disk, directory: etcd.walDirectory });
    return oldestEtcdOf(
      meta("storageVersion").toString(),
      membershipIn(new BboltStorage(etcd.databasePath, file)).clusterVersion,
      entries.filter(({ index }) => index > appliedIndex),
    );
  });
}

/**
 * etcd exits on a cluster version above its own, whether it is stored or set by an entry that is still to be applied.
 * From 3.6 on, it also exits on a higher storage version. `storageVersion` is empty if the database stores none.
 */
export function oldestEtcdOf(
  storageVersion: string,
  clusterVersion: string | null,
  unapplied: readonly Entry[],
): string {
  const cluster = highestOf([clusterVersion, ...unapplied.map(clusterVersionSetBy)]);
  // A cluster runs at 3.0 until the versions of all its members are known, which says nothing about them.
  const decided = cluster === null || isBefore(cluster, "3.4.0") ? VERSIONS.cluster : cluster;
  const { major, minor } = parseVersion(isBefore(decided, "3.6.0") ? decided : highestOf([decided, storageVersion])!)!;
  return `${major}.${minor}`;
}

/** Ignores what is not a version, and returns null if nothing is. */
function highestOf(texts: readonly (string | null)[]): string | null {
  const versions = texts.filter((text): text is string => text !== null && parseVersion(text) !== null);
  return versions.sort((a, b) => compareVersions(parseVersion(a)!, parseVersion(b)!)).at(-1) ?? null;
}

function clusterVersionSetBy(entry: Entry): string | null {
  const { type, data } = entry;
  if (type !== EntryType.Normal || data.length === 0 || problemOf(entry) !== null) return null;
  const view = new RaftRequestView();
  view.decode(data, 0, data.length);
  if (view.op !== RaftOp.ClusterVersionSet) return null;
  return ClusterVersionSetRequest.decode(view.buffer, view.start, view.end).ver;
}
