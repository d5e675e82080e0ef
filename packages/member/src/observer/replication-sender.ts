/**
 * A member's side of the lines to observers (replication-stream.ts): it tells them how it stands, sends its entries to those that follow it, and
 * passes their proposals and reads on to consensus. Raft knows nothing of observers, and nothing here waits for one.
 *
 *   end of a turn ─▶ for each observer that follows: the entries applied since, as far as its window allows ─▶ one write
 *
 * Invariants:
 *  - only applied entries are sent: they are committed, and the log in memory has them in their final form;
 *  - entries and read indexes go only to an observer of this member's history, whose log is a beginning of this member's (divergence-check.ts);
 *  - a read index is given after a round of consensus that began after the question came;
 *  - what an observer costs is bounded: a window of entries, a few reads, and no more of the log than followers may hold.
 */
import {
  LogPosition,
  MemberStanding,
  ObserverHello,
  ObserverProgress,
  ObserverRead,
  ObserverReadIndex,
} from "@quorate/api/messages";
import { idText } from "@quorate/membership";
import {
  decodeMessage,
  type Index,
  Inflights,
  index,
  MalformedMessage,
  Message,
  MessageType,
  NO_NODE,
  type NodeId,
  nextIndex,
} from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { MemberOptions, ReplicationStreamLimits } from "../member-options.ts";
import { checkForwarded } from "../proposals/forwarded-proposals.ts";
import type { SpaceQuota } from "../proposals/space-quota.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { DisconnectedObservers, type LastObserverStatus } from "./disconnected-observers.ts";
import { containsPosition, type History } from "./divergence-check.ts";
import {
  FrameKind,
  frameOf,
  isMalformed,
  keepaliveTicksOf,
  type ReplicationStream,
  type ReplicationStreamListener,
  raftFrameOf,
  SILENT_ELECTIONS_MAX,
  STREAM_LIMITS,
  windowBytesOf,
} from "./replication-stream.ts";

export interface ReplicationSenderDeps extends History {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "backend" | "membership" | "store">;
  readonly consensus: Pick<Consensus, "appliedIndex" | "expediteCommit" | "leaderInRaft" | "read" | "relay" | "term">;
  readonly space: Pick<SpaceQuota, "admitsRelayed">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
}

export type ReplicationSenderOptions = Pick<
  MemberOptions,
  "electionTicks" | "heartbeatMs" | "identity" | "streamLimits" | "log" | "maxLearners" | "timers"
>;

/** An observer that has a line to this member. All but the last field are what it has said of itself. */
export interface ConnectedObserver extends Omit<ObserverHello, "historyId" | "position" | "process">, ObserverProgress {
  /** The time since it last said anything, in steps of a heartbeat. */
  readonly silentMs: number;
}

/** Every observer has a line to every member, so this is the most observers of a cluster. */
export const OBSERVERS_MAX = 512;
/** An observer has one round of reads under way, for which it asks again twice a second. */
const READS_MAX = 64;
const HELLO_BYTES_MAX = 4096;

export class ReplicationSender {
  readonly #deps: ReplicationSenderDeps;
  readonly #options: ReplicationSenderOptions;
  readonly #disconnected = new DisconnectedObservers(OBSERVERS_MAX);
  readonly #limits: ReplicationStreamLimits;
  #sessions: readonly ObserverSession[] = [];
  /** The frame that was made last in this turn. Observers that keep up all get the same one. */
  #shared: { readonly from: Index; readonly last: Index; readonly frame: Uint8Array } | null = null;
  #ticks = 0;
  #isStopped = false;

  constructor(deps: ReplicationSenderDeps, options: ReplicationSenderOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#limits = options.streamLimits ?? STREAM_LIMITS;
  }

  /** False if {@link accept} may not be called: the member stops, or has as many observers as it can have. */
  get canAccept(): boolean {
    return !this.#isStopped && this.#sessions.length < OBSERVERS_MAX;
  }

  /** Each once, by its line that has spoken last. */
  get observers(): ConnectedObserver[] {
    const byId = new Map<bigint, ConnectedObserver>();
    for (const session of this.#sessions.toSorted((a, b) => b.silentTicks - a.silentTicks)) {
      if (session.hello !== null) byId.set(session.hello.id, observerOf(this.#lastStatusOf(session)));
    }
    return [...byId.values()];
  }

  /** The observers that had a line within the last hour and have none now, as they were last heard. */
  get disconnected(): ConnectedObserver[] {
    const connected = new Set(this.#sessions.map(({ hello }) => hello?.id));
    return this.#disconnected
      .list(this.#nowMs)
      .flatMap((each) => (connected.has(each.hello.id) ? [] : observerOf(each)));
  }

  /** Observers that follow this member, or read its database, still need the entries after this index; Infinity if there is none. */
  get neededIndex(): number {
    let least = Number.POSITIVE_INFINITY;
    for (const { sentIndex, progress } of this.#sessions)
      least = Math.min(least, sentIndex ?? (progress.fetchedIndex || least));
    return least;
  }

  /** Takes over a line that an observer has opened. */
  accept(stream: ReplicationStream): ReplicationStreamListener {
    const session = new ObserverSession(stream, this.#limits.windowBytes);
    this.#sessions = [...this.#sessions, session];
    return {
      received: (frame) => {
        session.silentTicks = 0;
        try {
          this.#handleFrame(session, frame);
        } catch (error) {
          if (!isMalformed(error)) throw error;
          return this.#end(session, error.message);
        }
        stream.flush();
      },
      arriving: () => {
        session.silentTicks = 0;
      },
      closed: (why) => this.#end(session, why),
    };
  }

  /** Call at the end of each turn, when clients have their answers. Hot. */
  sendEntries(): void {
    const feeds = this.#sessions;
    for (let i = 0; i < feeds.length; i++) if (this.#replicate(feeds[i]!)) feeds[i]!.stream.flush();
    this.#shared = null;
  }

  /** Call once a heartbeat. */
  tick(): void {
    const { electionTicks } = this.#options;
    for (const session of this.#sessions) {
      if (++session.silentTicks > SILENT_ELECTIONS_MAX * electionTicks)
        this.#end(session, "no data received before the timeout");
      else if (session.hello !== null) this.#checkIdentity(session, session.hello);
    }
    if (++this.#ticks % keepaliveTicksOf(electionTicks) === 0) this.broadcastStatus();
  }

  /** Call when the leader has changed. */
  broadcastStatus(): void {
    for (const session of this.#sessions) {
      // An observer that reads nothing gets nothing more.
      if (session.hello === null || session.stream.waitingBytes > this.#limits.windowBytes) continue;
      this.#sendStatus(session);
      session.stream.flush();
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const { stream } of this.#sessions) stream.close();
    this.#sessions = [];
  }

  get #nowMs(): number {
    return this.#ticks * this.#options.heartbeatMs;
  }

  #lastStatusOf({ hello, progress, silentTicks }: ObserverSession): LastObserverStatus {
    return { hello: hello!, progress, silentMs: silentTicks * this.#options.heartbeatMs };
  }

  #handleFrame(session: ObserverSession, frame: Uint8Array): void {
    const kind = frame[0];
    if ((session.hello === null) !== (kind === FrameKind.Hello))
      throw new MalformedMessage("a replication stream must begin with exactly one hello");
    switch (kind) {
      case FrameKind.Hello:
        if (frame.length > HELLO_BYTES_MAX) throw new MalformedMessage("its name and URLs are too long");
        session.hello = ObserverHello.decode(frame, 1);
        session.unchecked = session.hello.position ?? null;
        this.#disconnected.reconnected(session.hello);
        this.#options.log.info("an observer has connected", fieldsOf(session.hello));
        session.helloTick = this.#ticks;
        this.#checkIdentity(session, session.hello);
        this.#check(session);
        return this.#sendStatus(session);
      case FrameKind.Follow:
        if (session.hasDiverged) return;
        session.unchecked = LogPosition.decode(frame, 1);
        session.sentIndex = index(session.unchecked.index);
        session.window.reset();
        this.#replicate(session);
        return;
      case FrameKind.Progress:
        session.progress = ObserverProgress.decode(frame, 1);
        if (session.progress.source !== this.#deps.memberId) session.sentIndex = null;
        session.window.freeUpTo(index(session.progress.storedIndex));
        this.#replicate(session);
        return;
      case FrameKind.Read:
        return this.#read(session, ObserverRead.decode(frame, 1));
      case FrameKind.Proposals:
        if (!session.hasDiverged) this.#relay(decodeMessage(frame, 1));
        return;
      default:
    }
  }

  /** Sends what the observer lacks and has room for. Returns whether anything was sent. */
  #replicate(session: ObserverSession): boolean {
    const { consensus, logStorage } = this.#deps;
    if (session.unchecked !== null && !this.#check(session)) {
      this.#sendStatus(session);
      return true;
    }
    const before = session.sentIndex;
    while (session.sentIndex !== null && session.sentIndex < consensus.appliedIndex && !session.window.isFull()) {
      const from = nextIndex(session.sentIndex);
      if (from < logStorage.firstIndex()) {
        // The observer sees from this that it needs another member's entries, or a database.
        session.sentIndex = null;
        this.#sendStatus(session);
        break;
      }
      if (session.stream.waitingBytes > this.#limits.windowBytes) break;
      if (this.#shared?.from !== from) {
        const message = new Message(MessageType.App, NO_NODE, NO_NODE);
        message.entries = logStorage.entries(from, index(consensus.appliedIndex + 1), this.#limits.frameBytes)!;
        this.#shared = { from, last: message.entries.at(-1)!.index, frame: raftFrameOf(FrameKind.Entries, message) };
      }
      const { last, frame } = this.#shared;
      session.stream.send(frame);
      session.window.add(last, windowBytesOf(frame));
      session.sentIndex = last;
    }
    return session.sentIndex !== before;
  }

  /** Compares the observer's position with this member's history, once that has come so far. False if they turn out to differ. */
  #check(session: ObserverSession): boolean {
    const position = session.unchecked;
    if (position !== null && position.index <= this.#deps.consensus.appliedIndex) {
      session.unchecked = null;
      if (!containsPosition(this.#deps, position)) this.#markDiverged(session);
    }
    return !session.hasDiverged;
  }

  /** A line outlives a process whose machine has lost power, so an observer is a copy only if the earlier line goes on speaking. */
  #checkIdentity(session: ObserverSession, { id, historyId, process }: ObserverHello): void {
    const { electionTicks, identity, log } = this.#options;
    const own = identity?.historyId ?? 0n;
    if (own !== 0n && historyId !== 0n && historyId !== own) this.#markDiverged(session);
    if (this.#ticks !== session.helloTick + 2 * electionTicks) return;
    const isOriginal = ({ hello, silentTicks, isDuplicate }: ObserverSession): boolean =>
      hello?.id === id && hello.process !== process && silentTicks < electionTicks && !isDuplicate;
    session.isDuplicate = this.#sessions.slice(0, this.#sessions.indexOf(session)).some(isOriginal);
    if (session.isDuplicate) log.warn("an observer is a clone of another running observer", fieldsOf(session.hello!));
  }

  #markDiverged(session: ObserverSession): void {
    if (!session.hasDiverged)
      this.#options.log.warn(
        "an observer's Raft log has diverged from the cluster's history",
        fieldsOf(session.hello!),
      );
    session.hasDiverged = true;
    session.unchecked = null;
    session.sentIndex = null;
  }

  #read(session: ObserverSession, { context, index: lastIndex, term, source }: ObserverRead): void {
    const { consensus } = this.#deps;
    if (session.readCount >= READS_MAX || session.hasDiverged) return;
    session.readCount++;
    this.#hurry(source);
    consensus.read({
      readReady: () => {
        session.readCount--;
        if (!this.#sessions.includes(session)) return;
        // A majority has just confirmed that nothing is committed beyond this index, and that no later term has a leader.
        if (lastIndex > consensus.appliedIndex || term > consensus.term) this.#markDiverged(session);
        const answer = { context, index: consensus.appliedIndex };
        if (this.#check(session)) session.stream.send(frameOf(FrameKind.ReadIndex, ObserverReadIndex, answer));
        else this.#sendStatus(session);
        session.stream.flush();
      },
      // The observer asks again, or hears that the leader has changed.
      readFailed: () => {
        session.readCount--;
      },
    });
  }

  /** `message.from` names the observer's source. */
  #relay(message: Message): void {
    const { consensus, space } = this.#deps;
    if (message.type !== MessageType.Prop || message.entries.length === 0) throw new MalformedMessage("no proposals");
    checkForwarded(message);
    this.#hurry(message.from);
    const relay = (): void => consensus.relay(message.entries, message.term);
    if (space.admitsRelayed(message.entries)) relay();
    // The alarm enters the log first, so that the writes are refused when they are applied.
    else this.#options.timers.nextTurn(relay);
  }

  /** An observer's client waits for entries that reach it through this source. */
  #hurry(source: NodeId): void {
    const { consensus, state } = this.#deps;
    if (state.membership.member(source) !== undefined) consensus.expediteCommit(source);
  }

  #sendStatus(session: ObserverSession): void {
    const { memberId, consensus, logStorage, state, network } = this.#deps;
    const { electionTicks, heartbeatMs, maxLearners } = this.#options;
    const { leaderInRaft: leader, term, appliedIndex } = consensus;
    // A learner remembers a leader that is gone.
    const isLost = state.membership.member(memberId)?.isLearner !== false && network.activeSinceMs(leader) === null;
    const status: MemberStanding = {
      id: memberId,
      leader: isLost && leader !== memberId ? NO_NODE : leader,
      term,
      firstIndex: logStorage.firstIndex(),
      appliedIndex,
      isFeeding: session.sentIndex !== null,
      isQueued: session.sentIndex !== null && session.window.sizeBytes > 4 * this.#limits.confirmedBytes,
      hasDiverged: session.hasDiverged,
      electionTimeoutMs: electionTicks * heartbeatMs,
      maxLearners,
      historyId: this.#options.identity?.historyId ?? 0n,
      isDuplicate: session.isDuplicate,
    };
    session.stream.send(frameOf(FrameKind.Standing, MemberStanding, status));
  }

  #end(session: ObserverSession, why: string): void {
    session.stream.close();
    this.#sessions = this.#sessions.filter((each) => each !== session);
    if (session.hello === null) return;
    this.#disconnected.add(this.#lastStatusOf(session), this.#nowMs);
    const cause = session.progress.isLeaving ? "it was stopped" : why;
    this.#options.log.info("an observer's replication stream has closed", { ...fieldsOf(session.hello), why: cause });
  }
}

/** What a member knows of one line. */
class ObserverSession {
  readonly stream: ReplicationStream;
  /** Frames of entries that the observer has not said to have stored. */
  readonly window: Inflights;
  hello: ObserverHello | null = null;
  progress: ObserverProgress = ObserverProgress.zero();
  /** The observer has been sent the entries up to here; null while it does not follow this member. */
  sentIndex: Index | null = null;
  /** A position of the observer that lies beyond what this member has applied. */
  unchecked: LogPosition | null = null;
  hasDiverged = false;
  isDuplicate = false;
  helloTick = 0;
  readCount = 0;
  silentTicks = 0;

  constructor(stream: ReplicationStream, windowBytes: number) {
    this.stream = stream;
    this.window = new Inflights(windowBytes, windowBytes);
  }
}

function observerOf({
  hello: { id, name, clientUrls, version },
  progress,
  silentMs,
}: LastObserverStatus): ConnectedObserver {
  return { id, name, clientUrls, version, ...progress, silentMs };
}

function fieldsOf({ id, name }: ObserverHello): Record<string, string> {
  return { "observer-id": idText(id), "observer-name": name };
}
