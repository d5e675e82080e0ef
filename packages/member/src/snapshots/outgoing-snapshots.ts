/**
 * Snapshots for peers. A follower that needs entries which are no longer in the Raft log gets the whole database
 * instead. The database is sent as a bbolt file or, if the follower supports that format, as an archive of the
 * storage's own files.
 *
 *   Raft requests a snapshot ─▶ flush ─▶ storage writes its state to a file, in a worker ─▶ network ─▶ follower
 *
 * One file serves every follower for which it is recent enough and has the right format. While a file is being written
 * or sent, and for a while after, the Raft log retains the entries after the file's index. Otherwise a follower that
 * has just installed a snapshot might not find the next entry, and would immediately need another snapshot. Raft
 * repeats its request at every heartbeat, so failed writes are retried with exponential backoff, to avoid filling a
 * full disk ten times a second.
 *
 * See snapshot-installation.ts for the follower's side, and client-snapshots.ts for snapshots that clients download.
 */
import { encodeV2Store, usesV2Store } from "@quorate/membership";
import type { SnapshotForm, SnapshotInfo } from "@quorate/mvcc";
import { Backoff, type Clock, type Timer, type Timers } from "@quorate/platform";
import { type ConfState, EMPTY_CONF_STATE, index, Message, MessageType, NO_NODE, type Term } from "@quorate/raft";
import type { OutgoingSnapshot } from "../consensus/peer-network.ts";
import type { Histogram } from "../counters/instruments.ts";
import { parseConfState } from "../state-machine/applied-state.ts";
import type { Databases } from "../state-machine/databases.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";

/** A snapshot file for a peer could not be written. */
export class SnapshotNotWritten extends Error {
  readonly kind = "SnapshotNotWritten";

  constructor(cause: Error, retryMs: number) {
    super(`cannot write a snapshot for another member, the next attempt is in ${retryMs / 1000}s: ${cause.message}`, {
      cause,
    });
  }
}

export interface OutgoingSnapshotsOptions {
  readonly databases: Pick<Databases, "outgoingPath" | "removeFile">;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Records the time from the start of a transfer until the receiver has the file. */
  readonly sentSeconds: Histogram;
  /**
   * How long after a transfer the Raft log retains the entries that the receiver needs next. Default: {@link HOLD_MS}.
   */
  readonly holdMs?: number | undefined;
}

/** The parts of the state machine from which a snapshot is created. */
type OutgoingState = Pick<StateMachine, "backend" | "confIndex" | "membership" | "whenFlushed">;

type OpenDone = (error: Error | null, snapshot: OutgoingSnapshot | null) => void;

/** How long after a transfer the Raft log retains the entries that the receiver needs next, as in etcd. */
const HOLD_MS = 30_000;
/** The backoff between attempts after a snapshot file could not be written. */
const RETRY_BACKOFF = new Backoff({ minMs: 1000, maxMs: 30_000 });

interface Waiter {
  readonly message: Message;
  readonly done: OpenDone;
  readonly form: SnapshotForm;
}

/** One snapshot file for peers. */
interface OutgoingFile {
  readonly path: string;
  readonly form: SnapshotForm;
  /** A follower that installs the file will need the entries after this index. */
  keepsIndex: number;
  /** Null until the file is written. */
  cut: SnapshotInfo | null;
  users: number;
  waiters: Waiter[];
}

export class OutgoingSnapshots {
  readonly #options: OutgoingSnapshotsOptions;
  readonly #state: OutgoingState;
  /**
   * The files being written or sent. There is only one, unless a follower needs a newer state or a different format.
   */
  readonly #files = new Set<OutgoingFile>();
  /**
   * The most recently removed snapshot file. Until `untilMs`, the Raft log still retains the entries after the file's
   * `index`.
   */
  #lastRemoved = { index: Number.POSITIVE_INFINITY, untilMs: Number.NEGATIVE_INFINITY };
  /**
   * The number of consecutive failures to write a snapshot file. One backoff applies to all followers, because the
   * files for all followers are written to the same disk.
   */
  #failureCount = 0;
  /** The backoff timer. Until it fires, no file is written, and followers that need one wait. */
  #retry: Timer | null = null;
  /** Requests waiting for the backoff: at most one per follower, because Raft requests one snapshot at a time. */
  #waiting: Waiter[] = [];
  #isStopped = false;

  constructor(state: OutgoingState, options: OutgoingSnapshotsOptions) {
    this.#state = state;
    this.#options = options;
  }

  /**
   * The index after which the Raft log must retain all entries, for snapshot transfers. Infinity if no transfer needs
   * any entries.
   */
  get heldIndex(): number {
    const isRecent = this.#options.clock.monotonicMs() < this.#lastRemoved.untilMs;
    let held = isRecent ? this.#lastRemoved.index : Number.POSITIVE_INFINITY;
    for (const { keepsIndex } of this.#files) held = Math.min(held, keepsIndex);
    return held;
  }

  /**
   * Opens a snapshot file to send for Raft's MsgSnap. The file's applied index is at least the message's index. If
   * writing the file fails, `done` receives SnapshotNotWritten and a backoff begins. A call that is made during the
   * backoff waits for the next attempt to write.
   */
  open(message: Message, done: OpenDone, form: SnapshotForm = "bbolt"): void {
    for (const file of this.#files) {
      if (file.form !== form) continue;
      if (file.cut === null) {
        file.waiters.push({ message, done, form });
        return;
      }
      if (this.#isCurrent(file.cut) && fits(file.cut, message)) {
        this.#serve(file, file.cut, message, done);
        return;
      }
    }
    if (this.#retry === null) this.#write({ message, done, form });
    else this.#waiting.push({ message, done, form });
  }

  /**
   * Writes a new snapshot file with all applied entries. The file therefore includes the entry that added the follower
   * to the cluster, however recent that entry is.
   */
  #write(waiter: Waiter): void {
    const { flushedIndex } = this.#state.backend;
    const path = this.#options.databases.outgoingPath();
    const { form } = waiter;
    const file: OutgoingFile = { path, form, keepsIndex: flushedIndex, cut: null, users: 0, waiters: [waiter] };
    this.#files.add(file);
    const written = (error: Error | null, cut: SnapshotInfo | null): void => {
      const waiters = file.waiters;
      file.waiters = [];
      if (this.#isStopped || error !== null || cut === null) {
        this.#files.delete(file);
        this.#options.databases.removeFile(path);
        const problem = this.#isStopped ? memberStops() : this.#backOff(error!);
        for (const each of waiters) each.done(problem, null);
        return;
      }
      this.#failureCount = 0;
      file.cut = cut;
      file.keepsIndex = cut.appliedIndex;
      // The first waiter may release the file synchronously, so hold a reference until all waiters are served.
      file.users++;
      const late: Waiter[] = [];
      for (const each of waiters) {
        if (this.#isCurrent(cut) && (each === waiter || fits(cut, each.message)))
          this.#serve(file, cut, each.message, each.done);
        else late.push(each);
      }
      this.#release(file);
      for (const each of late) this.open(each.message, each.done, form);
    };
    this.#state.whenFlushed(() => {
      if (this.#isStopped) written(null, null);
      else this.#state.backend.storage.writeSnapshot(path, written, { lifetime: "process", form });
    });
  }

  /**
   * False if a follower could take wrong members from this file's message. The message carries the present members as a
   * v2 store, and etcd before 3.6 takes those to be the members at the file's index.
   */
  #isCurrent({ appliedIndex }: SnapshotInfo): boolean {
    return appliedIndex >= this.#state.confIndex || !usesV2Store(this.#state.membership.clusterVersion);
  }

  #backOff(cause: Error): SnapshotNotWritten {
    const retryMs = RETRY_BACKOFF.delayMs(++this.#failureCount);
    this.#retry = this.#options.timers.after(retryMs, () => {
      this.#retry = null;
      for (const { message, done, form } of this.#waiting.splice(0)) this.open(message, done, form);
    });
    return new SnapshotNotWritten(cause, retryMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#retry?.cancel();
    for (const { done } of this.#waiting.splice(0)) done(memberStops(), null);
  }

  #serve(file: OutgoingFile, cut: SnapshotInfo, message: Message, done: OpenDone): void {
    file.users++;
    const { clock, sentSeconds } = this.#options;
    const startedMs = clock.monotonicMs();
    let isReleased = false;
    done(null, {
      message: this.#messageFor(message, cut),
      path: file.path,
      sizeBytes: cut.sizeBytes,
      release: () => {
        if (isReleased) return;
        isReleased = true;
        sentSeconds.observe((clock.monotonicMs() - startedMs) / 1000);
        this.#release(file);
      },
    });
  }

  /**
   * Returns a copy of Raft's snapshot message `asked`, with the metadata of the file that is actually sent. That file
   * might hold a newer state than Raft asked for.
   */
  #messageFor(asked: Message, cut: SnapshotInfo): Message {
    const message = new Message(MessageType.Snap, asked.to, asked.from);
    message.term = asked.term;
    const metadata = {
      confState: confStateOf(cut),
      index: index(cut.appliedIndex),
      term: cut.appliedTerm as Term,
    };
    message.snapshot = { data: Buffer.from(encodeV2Store(this.#state.membership)), metadata };
    return message;
  }

  #release(file: OutgoingFile): void {
    file.users--;
    if (file.users === 0) this.#drop(file);
  }

  #drop(file: OutgoingFile): void {
    this.#files.delete(file);
    this.#options.databases.removeFile(file.path);
    const { clock, holdMs = HOLD_MS } = this.#options;
    this.#lastRemoved = { index: file.keepsIndex, untilMs: clock.monotonicMs() + holdMs };
  }
}

function memberStops(): Error {
  return new Error("the member stops");
}

/**
 * True if the snapshot file is recent enough and its Raft configuration includes the receiver. The receiver's Raft
 * would ignore any other snapshot, but only after the whole file was transferred and loaded. An observer need not be in
 * the configuration; its messages are addressed to NO_NODE.
 */
function fits(cut: SnapshotInfo, { snapshot, to }: Message): boolean {
  const { voters, learners } = confStateOf(cut);
  return (
    cut.appliedIndex >= snapshot!.metadata.index && (to === NO_NODE || voters.includes(to) || learners.includes(to))
  );
}

function confStateOf({ confState }: SnapshotInfo): ConfState {
  return confState === null ? EMPTY_CONF_STATE : parseConfState(Buffer.from(confState).toString());
}
