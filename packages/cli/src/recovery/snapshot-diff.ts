/**
 * Compares two snapshot files for `quorate cluster merge`, which re-applies lost writes to a cluster. One snapshot is
 * of the old data that holds those writes (the "copy"). The other is of the running cluster.
 *
 * merge-plan.ts in packages/lifecycle decides what to do with each key. Memory use grows with the number of differing
 * keys, not with the size of the databases.
 */
import { createHash } from "node:crypto";
import type { Change } from "@quorate/changes";
import { type SnapshotOutline, visitSnapshotRecords } from "@quorate/host/offline-tools";
import {
  commonRevision,
  emptyHistory,
  type Fork,
  type KeyHistory,
  type KeyVersion,
  type MergeStep,
  mergeStepOf,
  withVersion,
} from "@quorate/lifecycle/disaster-recovery/merge-plan";
import { NO_BYTES } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { ExternalSorter, foldedByKey } from "../history/external-sort.ts";

type Side = "copy" | "cluster";
export type Sides<Thing> = Readonly<Record<Side, Thing>>;

export interface Snapshot extends SnapshotOutline {
  readonly path: string;
}

/** Its `modRevision` is the key's in the cluster's snapshot. A deletion has an empty value. */
export interface LostWrite extends Change, MergeStep {}

/**
 * The maximum number of revisions that are compared between the two snapshots. It bounds the memory used for the
 * per-revision digests.
 */
const COMPARED_REVISIONS_MAX = 2_000_000;
const DIGEST_BYTES = 6;

/**
 * Returns the last revision that both histories share, or null if it cannot be determined. Rejects as
 * `visitSnapshotRecords` does.
 */
export async function findCommonRevision({ copy, cluster }: Sides<Snapshot>): Promise<number | null> {
  const lastRevision = Math.min(copy.revision, cluster.revision);
  const oldest = lastRevision - COMPARED_REVISIONS_MAX;
  const compactRevision = Math.max(1, copy.compactRevision, cluster.compactRevision, oldest);
  const digestsOf = async (snapshot: Snapshot): Promise<Map<number, number>> => {
    const digests = new Map<number, number>();
    await visitSnapshotRecords(snapshot.path, ({ key, value, version, lease, modRevision }) => {
      if (modRevision <= compactRevision || modRevision > lastRevision) return;
      const hash = createHash("sha256").update(`${digests.get(modRevision)} ${version} ${lease} ${key.length} `);
      digests.set(modRevision, hash.update(key).update(value).digest().readUIntBE(0, DIGEST_BYTES));
    });
    return digests;
  };
  return commonRevision(await digestsOf(copy), await digestsOf(cluster), { compactRevision, lastRevision });
}

/** A key version with its position in the snapshot file. The position also orders the versions within one revision. */
type NumberedVersion = KeyVersion & { readonly position: number };

interface Planned {
  readonly step: MergeStep;
  /** Of the copy's last version of the key. */
  readonly position: number | undefined;
  /** The key's mod revision in the cluster's snapshot; 0 if the key does not exist there. */
  readonly clusterRevision: number;
}

/**
 * The changes that an old copy of the data has and the running cluster lacks, in their original revision order. May be
 * iterated more than once.
 */
export class LostWrites implements Iterable<LostWrite> {
  readonly #planned = new Map<string, Planned>();
  readonly #rows = new ExternalSorter<"">((a, b) => a.modRevision - b.modRevision || Buffer.compare(a.key, b.key));

  /**
   * Computes the changes. Call it once, and call `close` afterwards. Rejects as `visitSnapshotRecords` does, or with
   * CommandError if a temporary file fails.
   */
  async find(snapshots: Sides<Snapshot>, fork: Fork | null): Promise<void> {
    await visitHistories(snapshots, fork, (key, { copy, cluster }) => {
      const step = mergeStepOf(copy, cluster, fork);
      if (step === null) return;
      const { modRevision = 0, lease = 0n, position } = (copy.last as NumberedVersion | undefined) ?? {};
      const clusterRevision = cluster.last?.createRevision ? cluster.last.modRevision : 0;
      this.#planned.set(latin1Text(key), { step, position, clusterRevision });
      if (step.change === "delete") this.#rows.add({ key, value: NO_BYTES, modRevision, createRevision: 0, lease }, "");
    });
    let position = 0;
    await visitSnapshotRecords(snapshots.copy.path, (record) => {
      const planned = this.#planned.get(latin1Text(record.key));
      if (planned?.step.change === "put" && planned.position === position) this.#rows.add(record, "");
      position++;
    });
  }

  /** `key` is Latin-1 text. */
  has(key: string): boolean {
    return this.#planned.has(key);
  }

  *[Symbol.iterator](): Iterator<LostWrite> {
    for (const row of this.#rows) {
      const { step, clusterRevision } = this.#planned.get(latin1Text(row.key))!;
      yield { ...row, ...step, tag: step.change, modRevision: clusterRevision };
    }
  }

  close(): void {
    this.#rows.close();
  }
}

const POSITION_BYTES = 6;

/**
 * Calls `visitKey` for each key in either snapshot. The key's versions are {@link NumberedVersion}s, with digests
 * instead of values.
 */
async function visitHistories(
  snapshots: Sides<Snapshot>,
  fork: Fork | null,
  visitKey: (key: Uint8Array, histories: Sides<KeyHistory>) => void,
): Promise<void> {
  // A row's value is the record's position in the snapshot, followed by the digest of the record's value.
  const rows = new ExternalSorter<Side>((a, b) => Buffer.compare(a.key, b.key) || Buffer.compare(a.value, b.value));
  try {
    for (const side of ["copy", "cluster"] as const) {
      const prefix = Buffer.alloc(POSITION_BYTES);
      let position = 0;
      await visitSnapshotRecords(snapshots[side].path, (record) => {
        prefix.writeUIntBE(position++, 0, POSITION_BYTES);
        const value = Buffer.concat([prefix, createHash("sha256").update(record.value).digest()]);
        rows.add({ ...record, value }, side);
      });
    }
    const copy = emptyHistory(snapshots.copy.compactRevision);
    const cluster = emptyHistory(snapshots.cluster.compactRevision);
    const keys = foldedByKey<Side, Sides<KeyHistory> & { key: Uint8Array }>(rows, (before, row) => {
      const histories = before ?? { key: row.key, copy, cluster };
      const position = Buffer.from(row.value).readUIntBE(0, POSITION_BYTES);
      const version: NumberedVersion = { ...row, position, value: row.value.subarray(POSITION_BYTES) };
      return { ...histories, [row.tag]: withVersion(histories[row.tag], version, fork) };
    });
    for (const histories of keys) visitKey(histories.key, histories);
  } finally {
    rows.close();
  }
}
