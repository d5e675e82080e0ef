/**
 * Checks that a backup or snapshot has the past of the cluster that a plan writes to, and not another cluster's.
 *
 * Unless the members have recorded a backup as theirs, both the IDs and the data must agree. The IDs alone are not enough,
 * because two clusters with default flags have the same. Nor is the data, because staging may be a clone of production.
 *
 * Each key that the cluster has not written since the file's revision is a *witness*: the file must end with the same
 * version of it. That holds across a restore or rescue too.
 *
 * A cluster that a restore has replaced went on beyond the restored moment, so its files may have later versions as well.
 */
import { crc32 } from "node:zlib";
import type { KeyValue } from "@quorate/api/messages";
import type { Catalog } from "@quorate/backups/catalog/catalog";
import type { HistoryBackup } from "@quorate/backups/catalog/history";
import { recordsOf } from "@quorate/backups/catalog/own-cluster";
import { methods } from "@quorate/client/cluster";
import type { SelfReport } from "@quorate/health";
import { latin1Text } from "@quorate/platform/bytes";
import { printable } from "@quorate/platform/terminal-text";
import { rangeOfPrefix } from "../command/input-parsing.ts";
import { displayText, type Output } from "../session/output-format.ts";
import { nullIfUnimplemented, REPORT } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";
import { HistoryReader, retryIfCompacted } from "./history-reader.ts";

/**
 * Whose IDs a file has: the reader's cluster's, those of a cluster that it has replaced, or neither. A stranger with
 * default flags may have the first two as well.
 */
export type Writer = "same" | "replaced" | "other";

export interface StoredPast {
  readonly name: string;
  /** The last revision that is used of it. */
  readonly revision: number;
  readonly writer: Writer;
  /** Visits its records up to at least `revision`, in ascending order. The bytes are borrowed. */
  scan(visit: (record: KeyValue) => void): Promise<unknown>;
}

interface Witness {
  readonly modRevision: number;
  readonly checksum: number;
  /** What the file has at that revision. */
  found: "nothing" | "same" | "other";
  /** True if the file has a later version or a deletion. */
  isReplaced: boolean;
}

/** This much is read of the prefix, and again of the whole store. */
const WITNESS_KEYS_MAX = 10_000;
const WITNESS_BYTES_MAX = 16 * 1024 * 1024;

/** True if the members' records say that their cluster, or one that it has replaced, wrote the backup up to `revision`. */
export function isOnRecord({ cluster, own }: Catalog, backup: HistoryBackup, revision: number): boolean {
  if (cluster === null) return false;

  const ofOwn = own?.byName.get(backup.name);
  if (ofOwn !== undefined && !ofOwn.isAssumed && revision <= ofOwn.sharedRevision) return true;

  const isOfEarlierSeries = recordsOf(cluster).some(({ earlierSeries }) => earlierSeries?.includes(backup.series));
  return isOfEarlierSeries && cluster.replaces.includes(backup.clusterId);
}

/** `memberIds` are those that a file lists. It has no cluster ID, unless it is named as a backup. Rejects with StoreError. */
export async function writerOf(session: Session, memberIds: readonly string[]): Promise<Writer> {
  const response = await session.call(REPORT, {}).catch(nullIfUnimplemented);
  const { replacedMemberIds = [], removedMemberIds = [] } = JSON.parse(response?.json ?? "{}") as Partial<SelfReport>;
  if (replacedMemberIds.some((id) => memberIds.includes(id))) return "replaced";

  const { members } = await session.call({ ...methods.memberList, isLocal: true }, {});
  const ownIds = [...members.map(({ ID }) => ID.toString(16)), ...removedMemberIds];
  return ownIds.some((id) => memberIds.includes(id)) ? "same" : "other";
}

/** True if the backup is named after a cluster that the catalog's has replaced, perhaps on other machines. */
export function isOfReplaced({ cluster }: Catalog, backup: HistoryBackup): boolean {
  return cluster?.replaces.includes(backup.clusterId) === true;
}

/** Resolves with the doubt (desired-state/doubts.ts), if there is one. Rejects with StoreError, or like `scan`. */
export async function doubtsAboutOrigin(reader: HistoryReader, past: StoredPast, output: Output): Promise<string[]> {
  const why = await findObjection(reader, past, output);
  return why === null ? [] : [printable(`${past.name} cannot be shown to be this cluster's past, because ${why}`)];
}

async function findObjection(reader: HistoryReader, past: StoredPast, output: Output): Promise<string | null> {
  if (past.writer === "other") return "it lists none of this cluster's members";

  const claimsToBeReplaced = past.writer === "replaced";
  const current = (await reader.header()).revision;
  if (past.revision > current && !claimsToBeReplaced) {
    return `it reaches revision ${past.revision}, and the cluster only ${current}`;
  }

  const witnesses = await retryIfCompacted(output, () => readWitnesses(reader, Math.min(past.revision, current)));
  await past.scan((record) => {
    const witness = record.modRevision <= past.revision ? witnesses.get(latin1Text(record.key)) : undefined;
    if (witness === undefined) return;

    if (record.modRevision > witness.modRevision) witness.isReplaced = true;
    if (record.modRevision === witness.modRevision)
      witness.found = checksumOf(record) === witness.checksum ? "same" : "other";
  });

  let hasProof = false;
  for (const [key, { found, isReplaced }] of witnesses) {
    const agrees = claimsToBeReplaced ? found !== "other" : found === "same" && !isReplaced;
    if (!agrees) return `the two differ in ${displayText(Buffer.from(key, "latin1"))} at revision ${past.revision}`;
    if (found === "same") hasProof = true;
  }
  return hasProof ? null : "the cluster has no key left from that time by which to compare them";
}

/** Reads the cluster as close to `revision` as its history allows. Rejects with CompactedError. */
async function readWitnesses(reader: HistoryReader, revision: number): Promise<Map<string, Witness>> {
  const readable = Math.max(revision, (await reader.bounds()).compactRevision);
  const witnesses = new Map<string, Witness>();

  const addFrom = async (source: HistoryReader): Promise<void> => {
    let count = 0;
    let sizeBytes = 0;
    for await (const page of source.keysAt(readable)) {
      for (const record of page) {
        sizeBytes += record.key.length + record.value.length;
        if (record.modRevision > revision) continue;

        const { modRevision } = record;
        witnesses.set(latin1Text(record.key), {
          modRevision,
          checksum: checksumOf(record),
          found: "nothing",
          isReplaced: false,
        });
        count++;
      }
      if (count >= WITNESS_KEYS_MAX || (count > 0 && sizeBytes >= WITNESS_BYTES_MAX)) return;
    }
  };

  await addFrom(reader);
  await addFrom(new HistoryReader(reader.cluster, rangeOfPrefix(new Uint8Array(0)))).catch((error: unknown) => {
    if (errorKindOf(error) !== "PermissionDenied") throw error;
  });
  return witnesses;
}

function checksumOf({ value, createRevision, version, lease }: KeyValue): number {
  return crc32(value, crc32(`${createRevision} ${version} ${lease}`));
}
