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
import type { LineLimits, MemberOptions } from "../member-options.ts";
import { checkForwarded } from "../proposals/forwarded-proposals.ts";
import type { Space } from "../proposals/space-quota.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { Departures, type ObserverWords } from "./disconnected-observers.ts";
import { type History, leadsThrough } from "./divergence-check.ts";
import {
  FrameKind,
  frameOf,
  isMalformed,
  LINE_LIMITS,
  type Line,
  type LineOwner,
  raftFrameOf,
  SILENT_ELECTIONS_MAX,
  windowBytesOf,
  wordTicksOf,
} from "./replication-stream.ts";

export interface FeedsParts extends History {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "backend" | "membership" | "store">;
  readonly consensus: Pick<Consensus, "appliedIndex" | "hurry" | "leaderInRaft" | "read" | "relay" | "term">;
  readonly space: Pick<Space, "admitsRelayed">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
}

export type FeedsOptions = Pick<
  MemberOptions,
  "electionTicks" | "heartbeatMs" | "identity" | "lineLimits" | "log" | "maxLearners" | "timers"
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

export class Feeds {
  readonly #parts: FeedsParts;
  readonly #options: FeedsOptions;
  readonly #departures = new Departures(OBSERVERS_MAX);
  readonly #limits: LineLimits;
  #feeds: readonly Feed[] = [];
  /** The frame that was made last in this turn. Observers that keep up all get the same one. */
  #shared: { readonly from: Index; readonly last: Index; readonly frame: Uint8Array } | null = null;
  #ticks = 0;
  #isStopped = false;

  constructor(parts: FeedsParts, options: FeedsOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#limits = options.lineLimits ?? LINE_LIMITS;
  }

  /** False if {@link accept} may not be called: the member stops, or has as many observers as it can have. */
  get hasRoom(): boolean {
    return !this.#isStopped && this.#feeds.length < OBSERVERS_MAX;
  }

  /** Each once, by its line that has spoken last. */
  get observers(): ConnectedObserver[] {
    const byId = new Map<bigint, ConnectedObserver>();
    for (const feed of this.#feeds.toSorted((a, b) => b.silentTicks - a.silentTicks)) {
      if (feed.hello !== null) byId.set(feed.hello.id, observerOf(this.#wordsOf(feed)));
    }
    return [...byId.values()];
  }

  /** The observers that had a line within the last hour and have none now, as they were last heard. */
  get departed(): ConnectedObserver[] {
    const connected = new Set(this.#feeds.map(({ hello }) => hello?.id));
    return this.#departures.list(this.#nowMs).flatMap((each) => (connected.has(each.hello.id) ? [] : observerOf(each)));
  }

  /** Observers that follow this member, or read its database, still need the entries after this index; Infinity if there is none. */
  get neededIndex(): number {
    let least = Number.POSITIVE_INFINITY;
    for (const { sentIndex, progress } of this.#feeds)
      least = Math.min(least, sentIndex ?? (progress.fetchedIndex || least));
    return least;
  }

  /** Takes over a line that an observer has opened. */
  accept(line: Line): LineOwner {
    const feed = new Feed(line, this.#limits.windowBytes);
    this.#feeds = [...this.#feeds, feed];
    return {
      received: (frame) => {
        feed.silentTicks = 0;
        try {
          this.#take(feed, frame);
        } catch (error) {
          if (!isMalformed(error)) throw error;
          return this.#end(feed, error.message);
        }
        line.flush();
      },
      arriving: () => {
        feed.silentTicks = 0;
      },
      closed: (why) => this.#end(feed, why),
    };
  }

  /** Call at the end of each turn, when clients have their answers. Hot. */
  sendEntries(): void {
    const feeds = this.#feeds;
    for (let i = 0; i < feeds.length; i++) if (this.#feed(feeds[i]!)) feeds[i]!.line.flush();
    this.#shared = null;
  }

  /** Call once a heartbeat. */
  tick(): void {
    const { electionTicks } = this.#options;
    for (const feed of this.#feeds) {
      if (++feed.silentTicks > SILENT_ELECTIONS_MAX * electionTicks) this.#end(feed, "it has fallen silent");
      else if (feed.hello !== null) this.#checkIdentity(feed, feed.hello);
    }
    if (++this.#ticks % wordTicksOf(electionTicks) === 0) this.tellStanding();
  }

  /** Call when the leader has changed. */
  tellStanding(): void {
    for (const feed of this.#feeds) {
      // An observer that reads nothing gets nothing more.
      if (feed.hello === null || feed.line.waitingBytes > this.#limits.windowBytes) continue;
      this.#tell(feed);
      feed.line.flush();
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const { line } of this.#feeds) line.close();
    this.#feeds = [];
  }

  get #nowMs(): number {
    return this.#ticks * this.#options.heartbeatMs;
  }

  #wordsOf({ hello, progress, silentTicks }: Feed): ObserverWords {
    return { hello: hello!, progress, silentMs: silentTicks * this.#options.heartbeatMs };
  }

  #take(feed: Feed, frame: Uint8Array): void {
    const kind = frame[0];
    if ((feed.hello === null) !== (kind === FrameKind.Hello))
      throw new MalformedMessage("a line begins with one hello");
    switch (kind) {
      case FrameKind.Hello:
        if (frame.length > HELLO_BYTES_MAX) throw new MalformedMessage("its name and URLs are too long");
        feed.hello = ObserverHello.decode(frame, 1);
        feed.unchecked = feed.hello.position ?? null;
        this.#departures.returned(feed.hello);
        this.#options.log.info("an observer has connected", fieldsOf(feed.hello));
        feed.helloTick = this.#ticks;
        this.#checkIdentity(feed, feed.hello);
        this.#check(feed);
        return this.#tell(feed);
      case FrameKind.Follow:
        if (feed.hasDiverged) return;
        feed.unchecked = LogPosition.decode(frame, 1);
        feed.sentIndex = index(feed.unchecked.index);
        feed.window.reset();
        this.#feed(feed);
        return;
      case FrameKind.Progress:
        feed.progress = ObserverProgress.decode(frame, 1);
        if (feed.progress.source !== this.#parts.memberId) feed.sentIndex = null;
        feed.window.freeUpTo(index(feed.progress.storedIndex));
        this.#feed(feed);
        return;
      case FrameKind.Read:
        return this.#read(feed, ObserverRead.decode(frame, 1));
      case FrameKind.Proposals:
        if (!feed.hasDiverged) this.#relay(decodeMessage(frame, 1));
        return;
      default:
    }
  }

  /** Sends what the observer lacks and has room for. Returns whether anything was sent. */
  #feed(feed: Feed): boolean {
    const { consensus, logStorage } = this.#parts;
    if (feed.unchecked !== null && !this.#check(feed)) {
      this.#tell(feed);
      return true;
    }
    const before = feed.sentIndex;
    while (feed.sentIndex !== null && feed.sentIndex < consensus.appliedIndex && !feed.window.isFull()) {
      const from = nextIndex(feed.sentIndex);
      if (from < logStorage.firstIndex()) {
        // The observer sees from this that it needs another member's entries, or a database.
        feed.sentIndex = null;
        this.#tell(feed);
        break;
      }
      if (feed.line.waitingBytes > this.#limits.windowBytes) break;
      if (this.#shared?.from !== from) {
        const message = new Message(MessageType.App, NO_NODE, NO_NODE);
        message.entries = logStorage.entries(from, index(consensus.appliedIndex + 1), this.#limits.frameBytes)!;
        this.#shared = { from, last: message.entries.at(-1)!.index, frame: raftFrameOf(FrameKind.Entries, message) };
      }
      const { last, frame } = this.#shared;
      feed.line.send(frame);
      feed.window.add(last, windowBytesOf(frame));
      feed.sentIndex = last;
    }
    return feed.sentIndex !== before;
  }

  /** Compares the observer's position with this member's history, once that has come so far. False if they turn out to differ. */
  #check(feed: Feed): boolean {
    const position = feed.unchecked;
    if (position !== null && position.index <= this.#parts.consensus.appliedIndex) {
      feed.unchecked = null;
      if (!leadsThrough(this.#parts, position)) this.#refuse(feed);
    }
    return !feed.hasDiverged;
  }

  /** A line outlives a process whose machine has lost power, so an observer is a copy only if the earlier line goes on speaking. */
  #checkIdentity(feed: Feed, { id, historyId, process }: ObserverHello): void {
    const { electionTicks, identity, log } = this.#options;
    const own = identity?.historyId ?? 0n;
    if (own !== 0n && historyId !== 0n && historyId !== own) this.#refuse(feed);
    if (this.#ticks !== feed.helloTick + 2 * electionTicks) return;
    const isOriginal = ({ hello, silentTicks, isDuplicate }: Feed): boolean =>
      hello?.id === id && hello.process !== process && silentTicks < electionTicks && !isDuplicate;
    feed.isDuplicate = this.#feeds.slice(0, this.#feeds.indexOf(feed)).some(isOriginal);
    if (feed.isDuplicate) log.warn("an observer is a copy of another one that runs", fieldsOf(feed.hello!));
  }

  #refuse(feed: Feed): void {
    if (!feed.hasDiverged) this.#options.log.warn("an observer has entries of another history", fieldsOf(feed.hello!));
    feed.hasDiverged = true;
    feed.unchecked = null;
    feed.sentIndex = null;
  }

  #read(feed: Feed, { context, index: lastIndex, term, source }: ObserverRead): void {
    const { consensus } = this.#parts;
    if (feed.readCount >= READS_MAX || feed.hasDiverged) return;
    feed.readCount++;
    this.#hurry(source);
    consensus.read({
      readReady: () => {
        feed.readCount--;
        if (!this.#feeds.includes(feed)) return;
        // A majority has just confirmed that nothing is committed beyond this index, and that no later term has a leader.
        if (lastIndex > consensus.appliedIndex || term > consensus.term) this.#refuse(feed);
        const answer = { context, index: consensus.appliedIndex };
        if (this.#check(feed)) feed.line.send(frameOf(FrameKind.ReadIndex, ObserverReadIndex, answer));
        else this.#tell(feed);
        feed.line.flush();
      },
      // The observer asks again, or hears that the leader has changed.
      readFailed: () => {
        feed.readCount--;
      },
    });
  }

  /** `message.from` names the observer's source. */
  #relay(message: Message): void {
    const { consensus, space } = this.#parts;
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
    const { consensus, state } = this.#parts;
    if (state.membership.member(source) !== undefined) consensus.hurry(source);
  }

  #tell(feed: Feed): void {
    const { memberId, consensus, logStorage, state, network } = this.#parts;
    const { electionTicks, heartbeatMs, maxLearners } = this.#options;
    const { leaderInRaft: leader, term, appliedIndex } = consensus;
    // A learner remembers a leader that is gone.
    const isLost = state.membership.member(memberId)?.isLearner !== false && network.activeSinceMs(leader) === null;
    const standing: MemberStanding = {
      id: memberId,
      leader: isLost && leader !== memberId ? NO_NODE : leader,
      term,
      firstIndex: logStorage.firstIndex(),
      appliedIndex,
      isFeeding: feed.sentIndex !== null,
      isQueued: feed.sentIndex !== null && feed.window.sizeBytes > 4 * this.#limits.confirmedBytes,
      hasDiverged: feed.hasDiverged,
      electionTimeoutMs: electionTicks * heartbeatMs,
      maxLearners,
      historyId: this.#options.identity?.historyId ?? 0n,
      isDuplicate: feed.isDuplicate,
    };
    feed.line.send(frameOf(FrameKind.Standing, MemberStanding, standing));
  }

  #end(feed: Feed, why: string): void {
    feed.line.close();
    this.#feeds = this.#feeds.filter((each) => each !== feed);
    if (feed.hello === null) return;
    this.#departures.add(this.#wordsOf(feed), this.#nowMs);
    const cause = feed.progress.isLeaving ? "it was stopped" : why;
    this.#options.log.info("an observer's line has ended", { ...fieldsOf(feed.hello), why: cause });
  }
}

/** What a member knows of one line. */
class Feed {
  readonly line: Line;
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

  constructor(line: Line, windowBytes: number) {
    this.line = line;
    this.window = new Inflights(windowBytes, windowBytes);
  }
}

function observerOf({
  hello: { id, name, clientUrls, version },
  progress,
  silentMs,
}: ObserverWords): ConnectedObserver {
  return { id, name, clientUrls, version, ...progress, silentMs };
}

function fieldsOf({ id, name }: ObserverHello): Record<string, string> {
  return { "observer-id": idText(id), "observer-name": name };
}
