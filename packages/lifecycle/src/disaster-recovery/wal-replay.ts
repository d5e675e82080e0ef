/**
 * Applies every WAL entry of a stopped member and writes the result as a snapshot, on a real or simulated disk. This
 * modifies the member's files, so it runs on a copy of them (recovery-source.ts).
 *
 * Entries not known to be committed are applied too: a follower learns of a commit only with later entries, so the
 * newest acknowledged writes are among them. They may include a few writes that were never acknowledged.
 */

import { RangeRequest } from "@quorate/api/messages";
import type { BackupSettings, LogEnd } from "@quorate/health";
import {
  type AppliedState,
  Member,
  type MemberOptions,
  type MemberResources,
  type PeerNetwork,
  usableWitnessOf,
} from "@quorate/member";
import type { Witness } from "@quorate/membership";
import { assert, settled } from "@quorate/platform";
import { EMPTY_HARD_STATE } from "@quorate/raft";
import { type CachedMemberList, cachedMemberListOf } from "../directory/member-list-cache.ts";
import { authVersionOf } from "./auth-differences.ts";
import { storedBackupSettings } from "./backup-settings.ts";
import { closeFiles } from "./database-steps.ts";
import { type LineagePoint, storedLineage } from "./lineage.ts";
import { rescuePointsOf } from "./unmerged-writes.ts";

/** The contents of a copy of a cluster's data: a data directory or a snapshot. */
export interface CopyContents {
  /** The path of a snapshot file with all of the copy's data. */
  readonly snapshotPath: string;
  /** The member list stored in the data directory; null for a snapshot, which does not identify its member. */
  readonly roster: CachedMemberList | null;
  /**
   * True if the data belongs to an observer that runs outside the member list. An observer's WAL has
   * only committed entries. Default: false.
   */
  readonly isObservers?: boolean;
  /** The IDs of all members that this data directory or snapshot records, including removed members. */
  readonly memberIds: readonly bigint[];
  /**
   * If this data has been through disaster recovery, the ID of the cluster that the last recovery created; otherwise
   * null. A recovery resets the Raft terms and indexes.
   */
  readonly foundedAs: string | null;
  /** The witness that the cluster's members may be using, even if only the WAL has it. Default: none. */
  readonly witness?: Witness | undefined;
  readonly lastEntry: LogEnd;
  readonly revision: number;
  /** The last revision that is known to be committed. Default: `revision`. */
  readonly committedRevision?: number;
  /** The counter of changes to users and roles (`authVersionOf`), as of `committedRevision`. */
  readonly committedAuthVersion: number;
  readonly isAuthEnabled: boolean;
  /** True if a Kubernetes API server has used this store. Default: false. */
  readonly isOfKubernetes?: boolean;
  /** The backup settings stored in this data, if the data is a backup or its cluster was restored from a backup. */
  readonly backups?: BackupSettings | undefined;
  /**
   * For each `cluster rescue` (recovery from quorum loss) that this data has been through, the point at which the new
   * cluster diverged from the old cluster. The list is not filtered by cluster ID, because a snapshot has no cluster
   * ID. Default: none.
   */
  readonly rescuePoints?: readonly LineagePoint[];
}

/** An API server writes the first at its start, and the second under any --etcd-prefix, at its first compaction. */
const KUBERNETES_KEYS: readonly string[] = ["/registry/namespaces/kube-system", "compact_rev_key"];

interface Opened {
  readonly parts: MemberResources;
  readonly locks: readonly { release(): void }[];
}

/**
 * Applies all WAL entries of a stopped member, committed or not. `open` opens the member's files, and is called twice.
 * Rejects if `open` rejects, or with an error of the WAL or the database.
 */
export async function applyWholeLog(
  open: () => Promise<Opened>,
  options: MemberOptions,
  snapshotPath: string,
): Promise<CopyContents> {
  const stopped = await open();
  // Read the revision before the WAL is replayed, while the database contains only committed entries.
  const committedRevision = stopped.parts.state.store.revision;
  const committedAuthVersion = authVersionOf(stopped.parts.state.auth);
  const witness = usableWitnessOf(stopped.parts, options.maxLearners) ?? undefined;
  const lastEntry = await commitAll(stopped);
  stopped.parts.state.release();

  const { parts, locks } = await open();
  try {
    const member = await new Promise<Member>((resolve, reject) => {
      const look = (): void => {
        if (opened.consensus.appliedIndex === lastEntry.index) opened.state.whenFlushed(() => resolve(opened));
        else options.timers.after(1, look);
      };
      const owner = { failed: reject, flush: nothing, ready: nothing, removed: nothing, idle: nothing };
      const outward = { network: () => NO_NETWORK, fetchVersions: nothing };
      const opened = new Member({ ...parts, isObserver: false }, options, outward, owner);
      // Begin applying entries without starting the member. With no timers running, the member never campaigns, and no
      // lease expires.
      opened.consensus.begin();
      look();
    });
    const { state } = member;
    const known = { roster: cachedMemberListOf(member), isObservers: parts.isObserver, ...knownOf(state) };
    await settled<unknown>((done) => state.backend.storage.writeSnapshot(snapshotPath, done));
    await settled((done) => member.stop(done));
    state.state.release();
    return { snapshotPath, lastEntry, committedRevision, ...known, committedAuthVersion, witness };
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Marks the whole Raft log as committed, closes the member, and resolves with the last entry's position. */
async function commitAll({ parts, locks }: Opened): Promise<LogEnd> {
  const { raft, wal, logStorage } = parts;
  try {
    const last = raft.lastEntryId;
    const saved = logStorage.initialState().hardState ?? EMPTY_HARD_STATE;
    assert(last.index >= saved.commit, "a log has what it says is committed");
    await settled((done) => wal.save([], { ...saved, commit: last.index }, done));
    return last;
  } finally {
    await closeFiles(parts);
    for (const lock of locks) lock.release();
  }
}

export function knownOf(
  state: Pick<AppliedState, "auth" | "backend" | "membership" | "store">,
): Omit<CopyContents, "snapshotPath" | "roster" | "lastEntry"> {
  const { membership, store } = state;
  const memberIds = [...membership.members().map(({ id }) => id), ...membership.removedIds()];
  return {
    memberIds,
    witness: membership.witness ?? undefined,
    foundedAs: storedLineage(state)?.clusterId ?? null,
    revision: store.revision,
    committedAuthVersion: authVersionOf(state.auth),
    rescuePoints: rescuePointsOf(storedLineage(state)),
    backups: storedBackupSettings(state) ?? storedLineage(state)?.backups,
    isAuthEnabled: state.auth.isEnabled,
    isOfKubernetes: KUBERNETES_KEYS.some((key) => hasKey(store, Buffer.from(key))),
  };
}

/** Reads only the key index, so a corrupt record cannot fail it. */
function hasKey(store: AppliedState["store"], key: Uint8Array): boolean {
  return store.range({ ...RangeRequest.zero(), key, countOnly: true }).count > 0;
}

function nothing(): void {}

const NO_NETWORK: PeerNetwork = {
  send: nothing,
  flush: nothing,
  addPeer: nothing,
  addRemote: nothing,
  removePeer: nothing,
  activeSinceMs: () => null,
  probe: () => {},
  stop: nothing,
};
