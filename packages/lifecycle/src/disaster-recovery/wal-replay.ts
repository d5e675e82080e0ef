/**
 * Applies every entry in the log of a member that does not run, and writes the result as a snapshot, on a real disk or a simulated one.
 * This changes the member's files, so it is done to a copy of them (recovery-source.ts).
 *
 * Entries that the member did not know to be committed are applied, too: a log learns of a commit only with later entries, so the newest
 * acknowledged writes are among them. With them may come a few whose clients were never answered.
 */
import type { BackupSettings, LogEnd } from "@quorate/health";
import { type AppliedState, Member, type MemberOptions, type MemberResources, type PeerNetwork } from "@quorate/member";
import { assert } from "@quorate/platform";
import { EMPTY_HARD_STATE } from "@quorate/raft";
import { type CachedMemberList, cachedMemberListOf } from "../directory/member-list-cache.ts";
import { authVersionOf } from "./auth-differences.ts";
import { storedBackupSettings } from "./backup-settings.ts";
import { closeDatabase } from "./database-steps.ts";
import { storedLineage } from "./lineage.ts";
import { type LineagePoint, rescuePointsOf } from "./unmerged-writes.ts";

/** What a copy of a cluster's data holds. */
export interface CopyContents {
  /** All of its contents. */
  readonly snapshotPath: string;
  /** Null for a snapshot, which does not say whose it is. */
  readonly roster: CachedMemberList | null;
  /** It is an observer's, which is none of the roster's members. Its log has committed entries only. Default false. */
  readonly isObservers?: boolean;
  /** The members that it knows of, those removed included. */
  readonly memberIds: readonly bigint[];
  /** The cluster that the last rescue or restore of this data has made, in which terms and indexes began anew; null: none has. */
  readonly foundedAs: string | null;
  readonly lastEntry: LogEnd;
  readonly revision: number;
  /** Up to here its entries are known to be committed. Default: `revision`. */
  readonly committedRevision?: number;
  /** Its `authVersionOf` at `committedRevision`. */
  readonly committedAuthVersion: number;
  readonly isAuthEnabled: boolean;
  /** Those of the backup that it is, or that its cluster was restored from. */
  readonly backups?: BackupSettings | undefined;
  /** The rescues that this data has been through, in whichever cluster: a snapshot does not name its own. Default: none. */
  readonly rescuePoints?: readonly LineagePoint[];
}

interface Opened {
  readonly parts: MemberResources;
  readonly locks: readonly { release(): void }[];
}

/** `open` opens the member's files, and is called twice. Rejects with its error, or with that of the log or the database. */
export async function applyWholeLog(
  open: () => Promise<Opened>,
  options: MemberOptions,
  snapshotPath: string,
): Promise<CopyContents> {
  const stopped = await open();
  // A database has committed entries only.
  const committedRevision = stopped.parts.state.store.revision;
  const committedAuthVersion = authVersionOf(stopped.parts.state.auth);
  const lastEntry = await commitAll(stopped);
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
      // It is not started: without timers it stands for no election, and lets no lease end.
      opened.consensus.begin();
      look();
    });
    const { state } = member;
    const known = { roster: cachedMemberListOf(member), isObservers: parts.isObserver, ...knownOf(state) };
    await settled((done) => state.backend.storage.writeSnapshot(snapshotPath, done));
    await settled((done) => member.stop(done));
    return { snapshotPath, lastEntry, committedRevision, ...known, committedAuthVersion };
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Has the log say that all of it is committed, closes the member, and resolves with the log's end. */
async function commitAll({ parts: { raft, wal, logStorage, state }, locks }: Opened): Promise<LogEnd> {
  try {
    const last = raft.lastEntryId;
    const saved = logStorage.initialState().hardState ?? EMPTY_HARD_STATE;
    assert(last.index >= saved.commit, "a log has what it says is committed");
    await settled((done) => wal.save([], { ...saved, commit: last.index }, done));
    return last;
  } finally {
    wal.close();
    await closeDatabase(state.backend.storage);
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
    foundedAs: storedLineage(state)?.clusterId ?? null,
    revision: store.revision,
    committedAuthVersion: authVersionOf(state.auth),
    rescuePoints: rescuePointsOf(storedLineage(state)),
    backups: storedBackupSettings(state) ?? storedLineage(state)?.backups,
    isAuthEnabled: state.auth.isEnabled,
  };
}

function settled(begin: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => begin((error) => (error === null ? resolve() : reject(error))));
}

function nothing(): void {}

const NO_NETWORK: PeerNetwork = {
  send: nothing,
  flush: nothing,
  addPeer: nothing,
  addRemote: nothing,
  removePeer: nothing,
  activeSinceMs: () => null,
  stop: nothing,
};
