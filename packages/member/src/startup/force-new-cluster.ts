/**
 * --force-new-cluster: a member whose cluster has permanently lost its quorum continues as a single-member cluster,
 * with the same IDs and data. It removes the other members, and loses any writes that only they have. So the flag works
 * only while none of them is reachable, and only once: left in a unit file, it would otherwise break up a healthy
 * cluster at a later restart.
 *
 *   start with the flag ─┬─ <member-dir>/forced exists ────▶ a normal start, with a warning
 *                        ├─ the WAL removes this member ───▶ rejected, nothing is changed
 *                        ├─ another member is running ─────▶ rejected, nothing is changed
 *                        └─ none is ─▶ entries that remove the others are durable ─▶ <member-dir>/forced
 *   start without it ──────▶ <member-dir>/forced is removed: the flag may be used again
 *
 * A crash before the file is written is harmless: the next start finds no other members to remove.
 */

import {
  ascending,
  decodeChange,
  encodeChange,
  idText,
  type Member,
  type Membership,
  type MembershipChange,
  type Witness,
} from "@quorate/membership";
import { type Disk, type Log, settled, throwIfBroken } from "@quorate/platform";
import {
  decodeConfChange,
  EMPTY_HARD_STATE,
  Entry,
  EntryType,
  encodeConfChange,
  type HardState,
  index,
  type Term,
  term,
} from "@quorate/raft";
import type { Replay, Wal } from "@quorate/wal";
import type { AppliedState } from "../state-machine/applied-state.ts";
import { BootstrapError } from "./bootstrap.ts";

/** A member that is still running and that --force-new-cluster would remove. */
export interface Survivor {
  readonly member: Member;
  /** The URL at which the member responded. */
  readonly url: string;
  /** The member's current revision; null if it does not report one. */
  readonly revision: number | null;
}

/**
 * Probes for running members, long enough to find a member that is just starting. The probe looks for `others`, and for
 * members that joined while this member was down and are therefore missing from `membership`.
 */
export type FindSurvivors = (
  others: readonly Member[],
  membership: Pick<Membership, "clusterId" | "isRemoved">,
) => Promise<readonly Survivor[]>;

/** Describes what --force-new-cluster is about to do, before the WAL is changed. */
export interface ForceNewClusterPlan {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** This member; undefined if the Raft log does not list it. */
  readonly own: Member | undefined;
  /** The members that will be removed. */
  readonly others: readonly Member[];
  /** The witness that the removed members could still use; null if there is none. */
  readonly witness: Witness | null;
  readonly lastEntry: { readonly term: number; readonly index: number };
  /** The number of entries at the end of the Raft log that are not known to be committed. */
  readonly uncommittedCount: number;
  /** The applied state stored in the database. Valid only until the callback has finished. */
  readonly state: Pick<AppliedState, "auth" | "membership">;
}

interface ForcedStart {
  readonly self: bigint;
  /** All members, including learners, once the whole Raft log is applied. */
  readonly members: readonly Member[];
  /** The ID of the witness, if there is one once the whole Raft log is applied. */
  readonly witnessId?: bigint | undefined;
  /** The current term. */
  readonly term: Term;
  /** The index of the last entry in the Raft log. */
  readonly lastIndex: number;
}

/**
 * Returns the entries that remove every other member and the witness, to be appended as committed. If this member is not a voter, it is
 * promoted or added first, because a configuration must always have a voter. A member that has to be added gets etcd's
 * placeholder peer URL, which the operator corrects with `member update`.
 */
export function forcedEntries({ self, members, witnessId, term, lastIndex }: ForcedStart): Entry[] {
  const others = members.filter(({ id }) => id !== self).sort((a, b) => ascending(a.id, b.id));
  const changes = others.map(({ id }) => encodeChange({ kind: "remove", id }));
  if (witnessId !== undefined) changes.push(encodeChange({ kind: "remove", id: witnessId }));
  const own = members.find(({ id }) => id === self);
  if (own === undefined) {
    const member = { id: self, peerUrls: ["http://localhost:2380"], isLearner: false, name: "", clientUrls: [] };
    changes.unshift(encodeChange({ kind: "add", member }));
  } else if (own.isLearner) {
    changes.unshift(encodeChange({ kind: "promote", id: self }));
  }
  return changes.map((change, at) => {
    const data = encodeConfChange({ id: 0n, ...change });
    return new Entry(EntryType.ConfChange, term, index(lastIndex + 1 + at), data);
  });
}

export interface ForceOptions {
  /** The directory that holds the database, the saved key index and the member ID file. */
  readonly memberDirectory: string;
  readonly settings: { readonly maxLearners: number };
  readonly platform: { readonly disk: Disk; readonly log: Log };
  /** Probes for other members that are still running, before they are removed. */
  readonly findSurvivors: FindSurvivors;
  /** Called when the checks have passed, before the WAL is changed. */
  readonly onForcing?: ((plan: ForceNewClusterPlan) => void | Promise<void>) | undefined;
}

interface OpenedFiles {
  readonly replay: Replay;
  readonly wal: Wal;
  /** The applied state stored in the database. Later entries in the WAL are not applied yet. */
  readonly state: AppliedState;
  readonly memberId: bigint;
}

/**
 * Turns the member into a single-member cluster, unless an earlier start already did. Learners are removed too, because
 * they would otherwise remain members of the new cluster.
 *
 * etcd drops entries that it does not know to be committed. Doing that here would lose the newest acknowledged writes,
 * because our WAL records that an entry is committed only when it writes later entries. We therefore keep all entries,
 * possibly including a few that were never acknowledged.
 *
 * Resolves with the new, durable contents of the WAL. Rejects with {@link BootstrapError} if another member is running
 * or the WAL contains this member's removal. Rejects with the WAL's error if the write fails.
 */
export async function forceNewCluster(files: OpenedFiles, options: ForceOptions): Promise<Replay> {
  const { replay, wal, state, memberId } = files;
  const { memberDirectory, platform, settings } = options;
  const { disk, log } = platform;
  if (hasForcedMarker(memberDirectory, disk)) {
    log.warn(
      "--force-new-cluster is ignored, because it took effect at an earlier start: remove it. If the quorum is lost " +
        "again, start this member once without the flag before you use it again",
    );
    return replay;
  }
  // Compute the membership by the same rules as the applier, because the WAL may also contain membership changes that
  // every member rejects when applying them.
  const atEnd = state.membership.after(changesAfter(state.backend.flushedIndex, replay.entries), settings.maxLearners);
  if (atEnd.isRemoved(memberId)) {
    throw new BootstrapError(
      "--force-new-cluster cannot be used on this member: its WAL contains its own removal, and a removed ID cannot be reused. Use the flag on " +
        'another member, or "quorate cluster rescue", which recovers the same data under a new ID',
    );
  }
  const members = atEnd.members();
  const others = members.filter(({ id }) => id !== memberId);
  if (others.length > 0) await rejectIfPeersRun(others, files, options);
  const saved = replay.hardState ?? EMPTY_HARD_STATE;
  const at: Term = term(Math.max(saved.term, state.backend.flushedTerm));
  const { flushedIndex, flushedTerm } = state.backend;
  await options.onForcing?.({
    clusterId: state.membership.clusterId,
    memberId,
    own: members.find(({ id }) => id === memberId),
    others,
    witness: usableWitness(state, replay.entries, saved.commit, settings.maxLearners),
    lastEntry: { term: replay.entries.at(-1)?.term ?? flushedTerm, index: replay.lastIndex },
    uncommittedCount: replay.lastIndex - Math.max(saved.commit, flushedIndex),
    state,
  });
  const witnessId = atEnd.witness?.id;
  const entries = forcedEntries({ self: memberId, members, witnessId, term: at, lastIndex: replay.lastIndex });
  const last = index(replay.lastIndex + entries.length);
  const hardState: HardState = { term: at, vote: saved.vote, commit: last };
  await settled((done) => wal.save(entries, hardState, done));
  writeForcedMarker(memberDirectory, platform);
  log.warn("forcing a new cluster of this member alone", {
    "local-member-id": idText(memberId),
    "removed-member-ids": others.map(({ id }) => idText(id)),
  });
  return { ...replay, hardState, entries: [...replay.entries, ...entries], lastIndex: last };
}

async function rejectIfPeersRun(others: readonly Member[], files: OpenedFiles, options: ForceOptions): Promise<void> {
  const { replay, state } = files;
  options.platform.log.info("looking for the other members before --force-new-cluster removes them", {
    "member-ids": others.map(({ id }) => idText(id)),
  });
  const survivors = await options.findSurvivors(others, state.membership);
  if (survivors.length === 0) return;
  const found = survivors.map(({ member, url, revision }) => {
    const name = member.name || idText(member.id);
    return `${name} at ${url}, ${revision === null ? "which does not report its revision" : `with revision ${revision}`}`;
  });
  // Estimate this member's revision. After a crash, the newest writes are only in the WAL, and each of them that
  // changed a key adds one to the revision in the database.
  const { revision } = state.store;
  const writeCount = replay.entries.filter(
    ({ index, type, data }) => index > state.backend.flushedIndex && type === EntryType.Normal && data.length > 0,
  ).length;
  const own = writeCount === 0 ? `${revision}` : `between ${revision} and ${revision + writeCount}`;
  throw new BootstrapError(
    `--force-new-cluster would discard the data of other members that are still running: ${found.join("; ")} (this one has revision ` +
      `${own}). Start it without the flag. If the quorum is permanently lost, "quorate cluster rescue" recovers from the newest data; ` +
      "or stop the remaining members, and use the flag on the one with the highest revision",
  );
}

/**
 * Returns the witness that other members may be using, according to a stopped member's database and Raft log. A witness
 * counts from the entry that adds it until its removal is known to be committed, because the others may lack that removal.
 */
export function usableWitness(
  { backend, membership }: Pick<AppliedState, "backend" | "membership">,
  entries: readonly Entry[],
  commitIndex: number,
  maxLearners: number,
): Witness | null {
  const changes = changesAfter(backend.flushedIndex, entries);
  const committedCount = changes.length - changesAfter(Math.max(commitIndex, backend.flushedIndex), entries).length;
  for (let count = changes.length; count >= committedCount; count--) {
    const { witness } = membership.after(changes.slice(0, count), maxLearners);
    if (witness !== null) return witness;
  }
  return null;
}

/** Returns the membership changes among the entries after `appliedIndex`. */
export function changesAfter(appliedIndex: number, entries: readonly Entry[]): MembershipChange[] {
  return entries
    .filter(({ index, type }) => index > appliedIndex && type === EntryType.ConfChange)
    .map(({ data }) => decodeChange(decodeConfChange(data)));
}

/** True if a marker file records that --force-new-cluster took effect at an earlier start, and must be ignored. */
export function hasForcedMarker(memberDirectory: string, disk: Disk): boolean {
  return disk.exists(`${memberDirectory}/forced`);
}

/** Creates the marker. A failure, such as a full disk, is only a warning, because the new cluster already exists. */
export function writeForcedMarker(memberDirectory: string, { disk, log }: ForceOptions["platform"]): void {
  if (hasForcedMarker(memberDirectory, disk)) return;
  try {
    disk.open(`${memberDirectory}/forced`, "create").close();
    disk.syncDirectory(memberDirectory);
  } catch (error) {
    throwIfBroken(error);
    log.warn("cannot record that --force-new-cluster has taken effect: remove the flag", { error });
  }
}

export function clearForcedMarker(memberDirectory: string, disk: Disk): void {
  if (!hasForcedMarker(memberDirectory, disk)) return;
  disk.remove(`${memberDirectory}/forced`);
  disk.syncDirectory(memberDirectory);
}
