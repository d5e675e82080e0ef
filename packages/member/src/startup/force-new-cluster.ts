/**
 * --force-new-cluster: a member whose cluster has lost its quorum for good begins a cluster of its own, with its ids and data. It
 * throws the others out, and with them whatever they alone have. So it happens only while none of them can be found, and only once:
 * a flag that was forgotten in a unit file would do it again at some restart, to a cluster that is well by then.
 *
 *   start with the flag ─┬─ <member-dir>/forced is there ──▶ an ordinary start, and a warning
 *                        ├─ its log removes this member ───▶ refused, nothing is changed
 *                        ├─ another member runs ───────────▶ refused, nothing is changed
 *                        └─ none does ─▶ entries that remove the others are durable ─▶ <member-dir>/forced
 *   start without it ──────▶ <member-dir>/forced is removed: the flag may be used again
 *
 * A crash before the file is there is harmless: the next start finds no others to remove.
 */
import {
  ascending,
  decodeChange,
  encodeChange,
  idText,
  type Member,
  type Membership,
  type MembershipChange,
} from "@quorate/membership";
import { type Disk, type Log, throwIfBroken } from "@quorate/platform";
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

/** A member that would be thrown out although it runs. */
export interface Survivor {
  readonly member: Member;
  /** Where it was found. */
  readonly url: string;
  /** The revision of its keys; null if it does not tell. */
  readonly revision: number | null;
}

/**
 * Looks for members that run, for long enough that one that is just starting is found: for `others`, and for those that have joined
 * while this member was away, which its `membership` does not have.
 */
export type FindSurvivors = (
  others: readonly Member[],
  membership: Pick<Membership, "clusterId" | "isRemoved">,
) => Promise<readonly Survivor[]>;

/** A forced start that is about to change the log. */
export interface ForceNewClusterPlan {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** Undefined if the log does not name this member. */
  readonly own: Member | undefined;
  /** The members that will be removed. */
  readonly others: readonly Member[];
  readonly lastEntry: { readonly term: number; readonly index: number };
  /** So many of the last entries are not known to be committed. */
  readonly uncommittedCount: number;
  /** The state that storage holds, borrowed until the call returns. */
  readonly state: Pick<AppliedState, "auth">;
}

interface ForcedStart {
  readonly self: bigint;
  /** All members once the log is applied, learners included. */
  readonly members: readonly Member[];
  /** The log's current term. */
  readonly term: Term;
  /** Index of the log's last entry. */
  readonly lastIndex: number;
}

/**
 * The entries that are appended as committed: they remove every other member. If this member is not a voter, it is promoted or added
 * first, because a configuration must never be without voters. A member that has to be added gets etcd's placeholder for its peer
 * URL, which the operator corrects with `member update`.
 */
export function forcedEntries({ self, members, term, lastIndex }: ForcedStart): Entry[] {
  const others = members.filter(({ id }) => id !== self).sort((a, b) => ascending(a.id, b.id));
  const changes = others.map(({ id }) => encodeChange({ kind: "remove", id }));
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

interface ForceOptions {
  readonly replay: Replay;
  readonly wal: Wal;
  /** The state that storage holds; entries after it are still to be applied. */
  readonly state: AppliedState;
  readonly memberId: bigint;
  readonly maxLearners: number;
  readonly marker: ForceNewClusterMarker;
  readonly findSurvivors: FindSurvivors;
  readonly onForcing?: ((plan: ForceNewClusterPlan) => void) | undefined;
  readonly log: Log;
}

/**
 * Turns the member into a cluster of its own, unless an earlier start has done that. Learners are removed too, or they would still be
 * members of the new cluster.
 *
 * etcd drops entries that it does not know to be committed. The log learns of a commit only with later entries, so that would
 * lose the newest acknowledged writes. We keep all entries, and with them perhaps a few that were never acknowledged.
 *
 * Resolves with the new contents of the log, which are durable. Rejects with {@link BootstrapError} if another member runs or
 * the log removes this one, and with the log's error if that cannot be written.
 */
export async function forceNewCluster(options: ForceOptions): Promise<Replay> {
  const { replay, wal, state, memberId, marker, log } = options;
  if (marker.exists()) {
    log.warn(
      "--force-new-cluster is ignored, because it took effect at an earlier start: remove it. If the quorum is lost " +
        "again, start this member once without the flag before you use it again",
    );
    return replay;
  }
  // A log also has the changes that every member refuses when it applies them.
  const atEnd = state.membership.after(changesAfter(state.backend.flushedIndex, replay.entries), options.maxLearners);
  if (atEnd.isRemoved(memberId)) {
    throw new BootstrapError(
      "--force-new-cluster cannot be used on this member: its WAL contains its own removal, and a removed ID cannot be reused. Use the flag on " +
        'another member, or "quorate cluster rescue", which recovers the same data under a new ID',
    );
  }
  const members = atEnd.members();
  const others = members.filter(({ id }) => id !== memberId);
  if (others.length > 0) await rejectIfPeersRun(others, options);
  const saved = replay.hardState ?? EMPTY_HARD_STATE;
  const at: Term = term(Math.max(saved.term, state.backend.flushedTerm));
  const { flushedIndex, flushedTerm } = state.backend;
  options.onForcing?.({
    clusterId: state.membership.clusterId,
    memberId,
    own: members.find(({ id }) => id === memberId),
    others,
    lastEntry: { term: replay.entries.at(-1)?.term ?? flushedTerm, index: replay.lastIndex },
    uncommittedCount: replay.lastIndex - Math.max(saved.commit, flushedIndex),
    state,
  });
  const entries = forcedEntries({ self: memberId, members, term: at, lastIndex: replay.lastIndex });
  const last = index(replay.lastIndex + entries.length);
  const hardState: HardState = { term: at, vote: saved.vote, commit: last };
  await new Promise<void>((resolve, reject) => {
    wal.save(entries, hardState, (error) => (error === null ? resolve() : reject(error)));
  });
  marker.write();
  log.warn("forcing a new cluster of this member alone", {
    "local-member-id": idText(memberId),
    "removed-member-ids": others.map(({ id }) => idText(id)),
  });
  return { ...replay, hardState, entries: [...replay.entries, ...entries], lastIndex: last };
}

async function rejectIfPeersRun(others: readonly Member[], options: ForceOptions): Promise<void> {
  const { replay, state, findSurvivors, log } = options;
  log.info("looking for the other members before --force-new-cluster removes them", {
    "member-ids": others.map(({ id }) => idText(id)),
  });
  const survivors = await findSurvivors(others, state.membership);
  if (survivors.length === 0) return;
  const found = survivors.map(({ member, url, revision }) => {
    const name = member.name || idText(member.id);
    return `${name} at ${url}, ${revision === null ? "which does not report its revision" : `with revision ${revision}`}`;
  });
  // After a crash storage lacks the newest writes, which are in the log. Each is a revision, if it changed anything.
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

/** The changes of the membership among the entries that follow `appliedIndex`. */
export function changesAfter(appliedIndex: number, entries: readonly Entry[]): MembershipChange[] {
  return entries
    .filter(({ index, type }) => index > appliedIndex && type === EntryType.ConfChange)
    .map(({ data }) => decodeChange(decodeConfChange(data)));
}

/** The file that says that the last start had the flag, and needs it no more. */
export class ForceNewClusterMarker {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #log: Log;

  constructor(directory: string, { disk, log }: { readonly disk: Disk; readonly log: Log }) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = `${directory}/forced`;
    this.#log = log;
  }

  exists(): boolean {
    return this.#disk.exists(this.#path);
  }

  /** A failure, such as a full disk, is a warning: the cluster has begun. */
  write(): void {
    if (this.exists()) return;
    try {
      this.#disk.open(this.#path, "create").close();
      this.#disk.syncDirectory(this.#directory);
    } catch (error) {
      throwIfBroken(error);
      this.#log.warn("cannot record that --force-new-cluster has taken effect: remove the flag", { error });
    }
  }

  remove(): void {
    if (!this.exists()) return;
    this.#disk.remove(this.#path);
    this.#disk.syncDirectory(this.#directory);
  }
}
