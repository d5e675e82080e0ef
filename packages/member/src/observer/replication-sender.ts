/**
 * Runs on a member, and serves the observers that connect to it (replication-stream.ts). These observers are outside
 * the Raft membership, and the member never waits for one.
 *
 * - Every observer is sent the member's status.
 * - An observer that replicates from this member is sent the newly applied entries at the end of each event-loop turn,
 *   in one write, as far as its flow-control window allows.
 * - An observer's proposals and ReadIndex requests are relayed to Raft. Its quorum reads are answered immediately.
 *
 * Invariants:
 * - only applied entries are sent: they are committed, and the in-memory Raft log has their final form;
 * - entries and read indexes are sent only to an observer whose Raft log is a prefix of this member's
 *   (divergence-check.ts);
 * - a read index is returned only after a ReadIndex round that started after the request arrived. The commit index in
 *   the response to a quorum read is unconfirmed, and the observer confirms it (quorum-read.ts);
 * - the cost of an observer is bounded: one window of entries, a few reads, and no more retained log than a follower
 *   may hold back.
 */

import { areOtherHistories } from "@quorate/api";
import {
  LogPosition,
  MemberStanding,
  ObserverHello,
  ObserverProgress,
  ObserverRead,
  ObserverReadIndex,
  QuorumReadResponse,
} from "@quorate/api/messages";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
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
import { nameHistory } from "../history-ids.ts";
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
  readonly consensus: Consensus;
  readonly space: Pick<SpaceQuota, "admitsRelayed">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
}

/** An observer with a replication stream to this member. The observer itself supplies all fields except `silentMs`. */
export interface ConnectedObserver
  extends Omit<ObserverHello, "historyId" | "historyNonce" | "position" | "process" | "revision" | "supportsWitness">,
    ObserverProgress {
  /** The time since the observer's last message, with the resolution of a heartbeat interval. */
  readonly silentMs: number;
}

/**
 * The maximum number of observers per member. Every observer connects to every member, so this is also the limit for
 * the cluster.
 */
export const OBSERVERS_MAX = 512;
/**
 * The maximum number of pending ReadIndex requests per observer. An observer normally has one request in flight, and
 * retries it twice a second.
 */
const READS_MAX = 64;
const HELLO_BYTES_MAX = 4096;

export class ReplicationSender {
  readonly #deps: ReplicationSenderDeps;
  readonly #options: MemberOptions;
  readonly #disconnected = new DisconnectedObservers(OBSERVERS_MAX);
  readonly #limits: ReplicationStreamLimits;
  #sessions: readonly ObserverSession[] = [];
  /**
   * The last frame of entries encoded in this event-loop turn. It is cached because all observers that are caught up
   * need the same frame.
   */
  #shared: { readonly from: Index; readonly last: Index; readonly frame: Uint8Array } | null = null;
  #ticks = 0;
  #isStopped = false;

  constructor(deps: ReplicationSenderDeps, options: MemberOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#limits = options.streamLimits ?? STREAM_LIMITS;
  }

  /**
   * False if {@link accept} must not be called, because the member is stopping or has the maximum number of observers.
   */
  get canAccept(): boolean {
    return !this.#isStopped && this.#sessions.length < OBSERVERS_MAX;
  }

  /** The connected observers. An observer with several streams is listed once, from its most recently active stream. */
  get observers(): ConnectedObserver[] {
    const byId = new Map<bigint, ConnectedObserver>();
    for (const session of this.#sessions.toSorted((a, b) => b.silentTicks - a.silentTicks)) {
      if (session.hello !== null) byId.set(session.hello.id, observerOf(this.#lastStatusOf(session)));
    }
    return [...byId.values()];
  }

  /** The observers that disconnected within the past hour and have not reconnected, with their last reported state. */
  get disconnected(): ConnectedObserver[] {
    const connected = new Set(this.#sessions.map(({ hello }) => hello?.id));
    return this.#disconnected
      .list(this.#nowMs)
      .flatMap((each) => (connected.has(each.hello.id) ? [] : observerOf(each)));
  }

  /**
   * The index after which this member must keep its Raft log entries, because an observer still needs them. An observer
   * needs entries if it replicates from this member, or is loading a database that it downloaded from this member.
   * Infinity if no observer needs any.
   */
  get neededIndex(): number {
    let least = Number.POSITIVE_INFINITY;
    for (const { sentIndex, progress } of this.#sessions)
      least = Math.min(least, sentIndex ?? (progress.fetchedIndex || least));
    return least;
  }

  /** Accepts a replication stream that an observer has opened, and returns its listener. */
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

  /**
   * Sends newly applied entries. Call at the end of each event-loop turn, after clients have their responses. Hot path.
   */
  sendEntries(): void {
    const feeds = this.#sessions;
    for (let i = 0; i < feeds.length; i++) if (this.#replicate(feeds[i]!)) feeds[i]!.stream.flush();
    this.#shared = null;
  }

  /** Closes idle streams and sends periodic statuses. Call once per heartbeat interval. */
  tick(): void {
    const { electionTicks } = this.#options;
    for (const session of this.#sessions) {
      if (++session.silentTicks > SILENT_ELECTIONS_MAX * electionTicks)
        this.#end(session, "no data received before the timeout");
      else if (session.hello !== null) this.#checkIdentity(session, session.hello);
    }
    if (++this.#ticks % keepaliveTicksOf(electionTicks) === 0) this.broadcastStatus();
  }

  /** Sends this member's status to all observers. Call when the leader changes. */
  broadcastStatus(): void {
    for (const session of this.#sessions) {
      // Skip an observer that is not reading, so that its send queue stays bounded.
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
      case FrameKind.QuorumRead:
        return this.#quorumRead(session, ObserverRead.decode(frame, 1));
      case FrameKind.Proposals:
        if (!session.hasDiverged) this.#relay(decodeMessage(frame, 1));
        return;
      default:
    }
  }

  /** Sends an observer the entries that it lacks, as far as flow control allows. Returns true if anything was sent. */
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
        // The entries that the observer needs are no longer in the Raft log. The next status frame tells the observer
        // that it must replicate from another member or download a database.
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
      assert(last <= consensus.appliedIndex, "only applied entries are sent");
      assert(!session.hasDiverged, "a diverged observer gets no entries");
      session.stream.send(frame);
      session.window.add(last, windowBytesOf(frame));
      session.sentIndex = last;
    }
    return session.sentIndex !== before;
  }

  /**
   * Returns false if the log of an observer is known to have diverged from this member's log. The logs are compared
   * only once this member has applied the observer's last index.
   */
  #check(session: ObserverSession): boolean {
    const position = session.unchecked;
    if (position !== null && position.index <= this.#deps.consensus.appliedIndex) {
      session.unchecked = null;
      if (!containsPosition(this.#deps, position)) this.#markDiverged(session);
    }
    return !session.hasDiverged;
  }

  /**
   * Checks the Hello message of an observer for two problems:
   *
   * - Its history ID differs from this member's, for example because the cluster has since been restored from a backup.
   * - It is a clone: another process has already connected with the same observer ID. That counts only if the earlier
   *   stream is still active, because an observer that loses power and restarts also leaves its old stream open.
   */
  #checkIdentity(session: ObserverSession, claim: ObserverHello): void {
    const { electionTicks, identity, log } = this.#options;
    const { id, process } = claim;
    if (areOtherHistories(nameHistory(identity), nameHistory(claim))) this.#markDiverged(session);
    if (this.#ticks !== session.helloTick + 2 * electionTicks) return;
    const isOriginal = ({ hello, silentTicks, isDuplicate }: ObserverSession): boolean =>
      hello?.id === id && hello.process !== process && silentTicks < electionTicks && !isDuplicate;
    session.isDuplicate = this.#sessions.slice(0, this.#sessions.indexOf(session)).some(isOriginal);
    if (session.isDuplicate) log.warn("an observer is a clone of another running observer", fieldsOf(session.hello!));
  }

  #markDiverged(session: ObserverSession): void {
    if (!session.hasDiverged) {
      const { log, observerDiverged } = this.#options;
      log.warn("an observer's Raft log has diverged from the cluster's history", fieldsOf(session.hello!));
      observerDiverged?.(session.hello!);
    }
    session.hasDiverged = true;
    session.unchecked = null;
    session.sentIndex = null;
  }

  #quorumRead(session: ObserverSession, read: ObserverRead): void {
    const { consensus } = this.#deps;
    // Skip an observer that is not reading, so that its send queue stays bounded. Entries alone fill about one window.
    const isBackedUp = session.stream.waitingBytes > 2 * this.#limits.windowBytes;
    if (session.hasDiverged || isBackedUp || !consensus.isParticipating) return;
    const { context } = read;
    const { term, commitIndex, readQuorum: voters } = consensus;
    if (!consensus.leadsInRaft) {
      return session.stream.send(frameOf(FrameKind.QuorumReadResponse, QuorumReadResponse, { context, term }));
    }
    // An observer that is ahead of this leader may have diverged, which only a ReadIndex round can tell.
    const isAhead = session.unchecked !== null || read.index > commitIndex || read.term > term;
    if (voters === null || isAhead) return this.#read(session, read);
    this.#hurry(read.source);
    const response = { context, term, commitIndex, voters };
    session.stream.send(frameOf(FrameKind.QuorumReadResponse, QuorumReadResponse, response));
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
        // Check whether the observer has entries that are not from this cluster. A quorum has just confirmed that
        // nothing is committed beyond this member's index, and that no later term has a leader. An observer stores only
        // committed entries, so it cannot legitimately have a higher index or term.
        if (lastIndex > consensus.appliedIndex || term > consensus.term) this.#markDiverged(session);
        const answer = { context, index: consensus.appliedIndex };
        if (this.#check(session)) session.stream.send(frameOf(FrameKind.ReadIndex, ObserverReadIndex, answer));
        else this.#sendStatus(session);
        session.stream.flush();
      },
      // Send no response for a failed read: the observer retries, or learns from a status frame that the leader has
      // changed.
      readFailed: () => {
        session.readCount--;
      },
    });
  }

  /**
   * Proposes the writes that an observer has sent. `message.from` is not the observer, but the member that the observer
   * replicates from.
   */
  #relay(message: Message): void {
    const { consensus, space } = this.#deps;
    if (message.type !== MessageType.Prop || message.entries.length === 0) throw new MalformedMessage("no proposals");
    checkForwarded(message);
    this.#hurry(message.from);
    const relay = (): void => consensus.relay(message.entries, message.term);
    if (space.admitsRelayed(message.entries)) relay();
    // The writes would exceed the storage quota, so delay them until the next event-loop turn. That lets the NOSPACE
    // alarm enter the Raft log first, and the writes are then rejected when they are applied.
    else this.#options.timers.nextTurn(relay);
  }

  /**
   * Speeds up a request from an observer that replicates from the follower `source`. The follower passes entries on
   * only once it knows that they are committed, so this makes the leader send it new commit indexes without delay.
   */
  #hurry(source: NodeId): void {
    const { consensus, state } = this.#deps;
    if (state.membership.member(source) !== undefined) consensus.expediteCommit(source);
  }

  #sendStatus(session: ObserverSession): void {
    const { memberId, consensus, logStorage, state, network } = this.#deps;
    const { electionTicks, heartbeatMs, maxLearners } = this.#options;
    const { leaderInRaft: leader, term, appliedIndex } = consensus;
    // If this member is a learner and its connection to the leader is down, report that there is no leader. Raft would
    // keep naming the old leader, because a learner has no election timeout.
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
      historyNonce: this.#options.identity?.historyNonce ?? 0n,
      isDuplicate: session.isDuplicate,
      servesQuorumReads: true,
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

/** A member's state for one replication stream to an observer. */
class ObserverSession {
  readonly stream: ReplicationStream;
  /** The flow-control window: frames of entries that the observer has not acknowledged as stored. */
  readonly window: Inflights;
  hello: ObserverHello | null = null;
  progress: ObserverProgress = ObserverProgress.zero();
  /** The index of the last entry sent to the observer; null while it does not replicate from this member. */
  sentIndex: Index | null = null;
  /**
   * The log position that the observer has reported, if it still has to be checked for divergence from this member's
   * log. The check waits until this member has applied that index.
   */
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
