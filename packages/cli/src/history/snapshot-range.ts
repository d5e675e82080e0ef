/** `quorate get --from FILE`: answers a range request from a snapshot or backup file, as a member with that data would. */
import type { Init, KeyValue, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { isInRange } from "@quorate/backups/reading/past-revisions";
import { visitSnapshotRecords } from "@quorate/host/offline-tools";
import { NO_BYTES } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { identitiesOf } from "./backup-reader.ts";

/** Reads the file of --from, in key order and without filters. Rejects with CommandError, or like `visitSnapshotRecords`. */
export async function rangeOfSnapshot(values: FlagValues, request: Init<RangeRequest>): Promise<RangeResponse> {
  const range = { key: request.key ?? NO_BYTES, rangeEnd: request.rangeEnd ?? NO_BYTES };
  const wanted = request.revision ?? 0;
  const needsValues = !request.keysOnly && !request.countOnly;
  const found = new Map<string, KeyValue>();
  const visit = (record: KeyValue): void => {
    if (!isInRange(record.key, range) || (wanted > 0 && record.modRevision > wanted)) return;
    const key = Buffer.from(record.key);
    if (record.createRevision === 0) found.delete(key.toString("latin1"));
    else
      found.set(key.toString("latin1"), { ...record, key, value: needsValues ? Buffer.from(record.value) : NO_BYTES });
  };
  const path = values.text("from");
  const read = await visitSnapshotRecords(path, visit, await identitiesOf(values));
  // A compaction may have removed the record of the last revision.
  const revision = Math.max(1, read.revision, read.compactRevision);
  if (wanted > revision || (wanted > 0 && wanted < read.compactRevision)) {
    const oldest = Math.max(1, read.compactRevision);
    throw new CommandError(`${path} has the revisions from ${oldest} to ${revision}, and not ${wanted}`);
  }
  const header = { clusterId: 0n, memberId: 0n, revision, raftTerm: 0 };
  const kvs = request.countOnly ? [] : [...found.values()].sort((a, b) => Buffer.compare(a.key, b.key));
  const limit = Math.max(0, request.limit ?? 0) || kvs.length;
  return { header, kvs: kvs.slice(0, limit), more: kvs.length > limit, count: found.size };
}
