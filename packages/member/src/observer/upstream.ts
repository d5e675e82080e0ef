/**
 * The network of an observer. To its own raft an observer is a follower that is in no configuration, so it never votes or stands for
 * election, and its log, state and services are those of any member. This class speaks for the leader: it turns what members send
 * over their lines (replication-stream.ts) into the leader's messages, and takes what raft has for the leader to a member.
 *
 *   Standing of all members ─▶ who leads, whom to follow (source-selection.ts)
 *   Entries of the source ───▶ MsgApp that commits them ──▶ raft ── MsgAppResp: stored ───────▶ Progress to the source
 *   its database ────────────▶ MsgSnap (database-fetch.ts) ▶      ── MsgProp, MsgReadIndex ────▶ the leader, or through
 *   ReadIndex ───────────────▶ MsgReadIndexResp ──────────▶                                     any member that knows it
 *
 * Invariants:
 *  - the log holds committed entries only, so it is never cut back, and any member can continue it;
 *  - raft's term rises only with a leader or an entry of that term: proposals name it, and no other term takes them;
 *  - nothing is taken from a member that has found the observer's log to be of another history.
 */
import {
  LogPosition,
  MemberStanding,
  ObserverHello,
  ObserverProgress,
  ObserverRead,
  ObserverReadIndex,
} from "@quorate/api/messages";
import { idText, VERSIONS } from "@quorate/membership";
import { NO_BYTES } from "@quorate/platform";
import {
  decodeMessage,
  Entry,
  EntryType,
  index,
  MalformedMessage,
  Message,
  MessageType,
  NO_ENTRIES,
  NO_NODE,
  type NodeId,
  term,
} from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { MemberOptions } from "../member-options.ts";
import { DatabaseFetch, type DatabaseFetchDeps } from "./database-fetch.ts";
import { type History, positionOf } from "./divergence-check.ts";
import { MemberConnection, type MemberConnectionListener } from "./member-connection.ts";
import {
  FrameKind,
  frameOf,
  keepaliveTicksOf,
  raftFrameOf,
  STREAM_LIMITS,
  type UpstreamLink,
  windowBytesOf,
} from "./replication-stream.ts";
import { type Leader, leaderAmong, sourceAmong } from "./source-selection.ts";

export interface UpstreamDeps extends History, DatabaseFetchDeps {
  readonly consensus: Pick<Consensus, "appliedIndex" | "forgetLeader" | "lastEntry" | "step" | "term">;
  readonly link: UpstreamLink;
}

export type UpstreamOptions = Pick<
  MemberOptions,
  | "advertiseClientUrls"
  | "clock"
  | "electionTicks"
  | "heartbeatMs"
  | "identity"
  | "streamLimits"
  | "log"
  | "maxLearners"
  | "name"
  | "timers"
>;

/** The cluster has another history than the observer's log. The observer can only begin again without its data. */
export class ObserverDiverged extends Error {
  readonly kind = "ObserverDiverged";
}

/** Another process runs with this observer's id, as after a copy of its machine. The copy can only begin again with an id of its own. */
export class ObserverCloned extends Error {
  readonly kind = "ObserverCloned";
}

/** How an observer stands with one member. */
export interface UpstreamConnection {
  /** As in the observer's list of members; {@link NO_NODE} for a seed. */
  readonly memberId: NodeId;
  readonly urls: readonly string[];
  /** Null unless the member is connected and has spoken lately. */
  readonly status: MemberStanding | null;
  /** Why there is no line; "" if there is one, or nothing is known yet. */
  readonly problem: string;
}

/** Proposals are dropped, and their callers time out, while a line has so much to send. */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;

export class Upstream implements PeerNetwork {
  readonly #deps: UpstreamDeps;
  readonly #options: UpstreamOptions;
  readonly #failed: (error: Error) => void;
  readonly #connectionListener: MemberConnectionListener;
  readonly #fetch: DatabaseFetch;
  readonly #keepaliveTicks: number;
  readonly #confirmedBytes: number;
  /** By the id in the observer's list of members. Another member may have that address by now, and says so in its standing. */
  readonly #members = new Map<NodeId, MemberConnection>();
  /** There are lines to the link's seeds only while no other is of use. */
  #seeds: readonly MemberConnection[] = [];
  #connections: readonly MemberConnection[] = [];
  #leader: Leader = { id: NO_NODE, term: 0 };
  #source: MemberConnection | null = null;
  /** The line for proposals and reads. */
  #route: MemberConnection | null = null;
  #storedIndex: number;
  /** The part of the source's window that the entries take of which it has not heard yet that they are stored. */
  #unconfirmedBytes = 0;
  /** The highest applied index among the members, as it was at the last election timeout and at the one before. */
  #highestIndex = 0;
  #dueIndex = 0;
  #ticks = 0;
  /** The last tick at which the observer had a source, and had applied all that was due. */
  #keptUpTick = 0;
  #isLeaving = false;
  #isRejected = false;
  #isStopped = false;

  /** `failed` gets {@link ObserverDiverged}, {@link ObserverCloned}, or an error that names a setting which differs from the cluster's. */
  constructor(deps: UpstreamDeps, options: UpstreamOptions, failed: (error: Error) => void) {
    this.#deps = deps;
    this.#options = options;
    this.#failed = failed;
    this.#keepaliveTicks = keepaliveTicksOf(options.electionTicks);
    this.#confirmedBytes = (options.streamLimits ?? STREAM_LIMITS).confirmedBytes;
    this.#storedIndex = deps.logStorage.lastIndex();
    this.#connectionListener = {
      hello: () => {
        const { name, advertiseClientUrls: clientUrls } = options;
        return frameOf(FrameKind.Hello, ObserverHello, {
          id: deps.observerId,
          name,
          clientUrls,
          position: this.#position,
          version: VERSIONS.own,
          historyId: options.identity?.historyId ?? 0n,
          process: options.identity?.process ?? 0n,
        });
      },
      received: (connection, frame) => this.#received(connection, frame),
      ended: () => this.#reevaluate(),
    };
    this.#fetch = new DatabaseFetch(deps, options, {
      // The giver sees only that the transfer has ended, and reading may take longer than it keeps the next entries by itself.
      arrived: (donor) => {
        this.#sendProgress(donor);
        donor.flush();
      },
      ended: () => {
        this.#leader = { id: NO_NODE, term: 0 };
        this.#reevaluate();
      },
    });
  }

  /** The member whose entries the observer follows; {@link NO_NODE}: none. */
  get sourceId(): NodeId {
    return this.#source?.status?.id ?? NO_NODE;
  }

  /** A member's whole database is being fetched or read. */
  get isFetching(): boolean {
    return this.#fetch.isUnderWay;
  }

  /** How many databases it has fetched and installed since its start. */
  get fetchedCount(): number {
    return this.#fetch.count;
  }

  /** Entries that it lacks although a member had applied them an election timeout ago. Later ones are only on their way. */
  get entriesBehind(): number {
    // On a slow link the word of how far the source has come waits behind the entries.
    const leastCount = this.#source?.isBackedUp === true ? 1 : 0;
    return Math.max(leastCount, this.#dueIndex - this.#deps.consensus.appliedIndex);
  }

  /** For how long it has been behind or without a source; 0 while it keeps up. */
  get behindMs(): number {
    return (this.#ticks - this.#keptUpTick) * this.#options.heartbeatMs;
  }

  get connections(): UpstreamConnection[] {
    const seeds = this.#seeds.map((seed) => [NO_NODE, seed] as const);
    return [...this.#members, ...seeds].map(([memberId, { urls, isResponsive, status, problem }]) => ({
      memberId,
      urls,
      status: isResponsive ? status : null,
      problem,
    }));
  }

  /** Tells the members that this observer is about to stop in order, so that none reports it as lost. */
  announceShutdown(): void {
    this.#isLeaving = true;
    for (const connection of this.#connections) this.#sendProgress(connection);
    this.flush();
  }

  send(message: Message): void {
    if (message.type === MessageType.AppResp) return this.#stored(message.index);
    const route = this.#route;
    if (route === null || route.waitingBytes > WAITING_BYTES_MAX) return;
    if (message.type === MessageType.ReadIndex) return this.#requestReadIndex(route, message.entries[0]!.data);
    if (message.type !== MessageType.Prop) return;
    const proposals = new Message(MessageType.Prop, NO_NODE, this.sourceId);
    proposals.term = message.term;
    proposals.entries = message.entries;
    route.send(raftFrameOf(FrameKind.Proposals, proposals));
  }

  flush(): void {
    const connections = this.#connections;
    for (let i = 0; i < connections.length; i++) connections[i]!.flush();
  }

  addPeer(id: NodeId, urls: readonly string[]): void {
    if (this.#isStopped || this.#members.get(id)?.urls.join() === urls.join()) return;
    this.removePeer(id);
    const connection = new MemberConnection(urls, this.#deps.link, this.#options, this.#connectionListener);
    this.#members.set(id, connection);
    this.#listConnections();
    // Not now: an entry may be half applied, and the hello tells what is applied.
    this.#options.timers.nextTurn(() => {
      if (this.#connections.includes(connection)) connection.dial();
    });
  }

  /** Nobody dials an observer, so there is no stranger to answer. */
  addRemote(): void {}

  removePeer(id: NodeId): void {
    this.#members.get(id)?.close();
    if (!this.#members.delete(id)) return;
    this.#listConnections();
    this.#options.timers.nextTurn(() => this.#reevaluate());
  }

  activeSinceMs(id: NodeId): number | null {
    return this.#connections.find((each) => each.isResponsive && each.status!.id === id)?.sinceMs ?? null;
  }

  /** Call once a heartbeat. */
  tick(): void {
    const { electionTicks } = this.#options;
    for (const connection of this.#connections) if (!this.#isStopped) connection.tick();
    if (this.#isStopped) return;
    this.#fetch.tick();
    if (++this.#ticks % electionTicks === 0) {
      this.#dueIndex = this.#highestIndex;
      this.#highestIndex = Math.max(0, ...this.#usable().map(({ status }) => status!.appliedIndex));
      this.#updateSeeds();
      for (const connection of this.#connections) this.#verifyLeader(connection);
      this.#checkRejection();
    }
    this.#reevaluate();
    if (this.#source !== null && this.entriesBehind === 0) this.#keptUpTick = this.#ticks;
    if (this.#ticks % this.#keepaliveTicks !== 0) return;
    for (const connection of this.#connections)
      if (connection.status !== null && connection.waitingBytes < this.#confirmedBytes) this.#sendProgress(connection);
    this.flush();
  }

  stop(): void {
    this.#isStopped = true;
    this.#fetch.stop();
    for (const connection of this.#connections) connection.close();
    this.#connections = [];
  }

  get #position(): LogPosition {
    return positionOf(this.#deps, this.#deps.consensus.lastEntry);
  }

  #listConnections(): void {
    if (!this.#isStopped) this.#connections = [...this.#members.values(), ...this.#seeds];
  }

  #responsive(): MemberConnection[] {
    return this.#connections.filter(({ isResponsive }) => isResponsive);
  }

  /** A member has the history of its leader, even if it has not come far enough to see that the observer's is another. */
  #usable(): MemberConnection[] {
    const responsive = this.#responsive();
    const foreign = responsive.flatMap(({ status }) => (status!.hasDiverged ? [status!.id] : []));
    return responsive.filter(({ status }) => {
      const { id, leader, maxLearners } = status!;
      return !foreign.includes(id) && !foreign.includes(leader) && maxLearners === this.#options.maxLearners;
    });
  }

  /** All members that the observer knows may have been replaced while it was away. */
  #updateSeeds(): void {
    const isLost = ![...this.#members.values()].some(({ isResponsive }) => isResponsive);
    const { link } = this.#deps;
    const known = [...this.#members.values()].flatMap(({ urls }) => urls);
    const wanted = isLost ? link.seeds.filter((url) => !known.includes(url)) : [];
    // The seeds may change, as DNS does. One that answers stays in any case, until a member does.
    const kept = this.#seeds.filter(({ urls, isResponsive }) => wanted.includes(urls[0]!) || (isLost && isResponsive));
    for (const seed of this.#seeds) if (!kept.includes(seed)) seed.close();
    const added = wanted.filter((url) => !kept.some(({ urls }) => urls[0] === url));
    this.#seeds = [
      ...kept,
      ...added.map((url) => new MemberConnection([url], link, this.#options, this.#connectionListener)),
    ];
    this.#listConnections();
  }

  /**
   * Asks each leader once for a read index that nobody waits for. If the observer is ahead of that cluster, only this shows it: a member
   * that merely lags looks the same, but no majority confirms it. A leader without a line is asked through its followers.
   */
  #verifyLeader(connection: MemberConnection): void {
    const { status } = connection;
    if (status === null || status.leader === NO_NODE || connection.confirmedTerm === status.term) return;
    if (status.leader !== status.id && this.activeSinceMs(status.leader) !== null) return;
    this.#requestReadIndex(connection, NO_BYTES);
    connection.flush();
  }

  #requestReadIndex(connection: MemberConnection, context: Uint8Array): void {
    const { consensus } = this.#deps;
    const read = { context, index: consensus.lastEntry.index, term: consensus.term, source: this.sourceId };
    connection.send(frameOf(FrameKind.Read, ObserverRead, read));
  }

  #received(connection: MemberConnection, frame: Uint8Array): void {
    if (frame[0] === FrameKind.Standing) {
      const status = MemberStanding.decode(frame, 1);
      // The source has stopped, or has not got the request yet. Entries that come twice do no harm.
      if (connection === this.#source && !status.isFeeding) this.#source = null;
      connection.status = status;
      return this.#reevaluate();
    }
    if (connection.status === null)
      throw new MalformedMessage("a replication stream must begin with the member's status");
    if (frame[0] === FrameKind.Entries && connection === this.#source) {
      this.#unconfirmedBytes += windowBytesOf(frame);
      this.#append(decodeMessage(frame, 1).entries);
    } else if (frame[0] === FrameKind.ReadIndex) {
      connection.confirmedTerm = connection.status.term;
      this.#confirmRead(ObserverReadIndex.decode(frame, 1));
    }
  }

  /** Gives raft those of these committed entries that it lacks. Without any, it only hears who leads. */
  #append(entries: readonly Entry[]): void {
    const { consensus, observerId } = this.#deps;
    const last = consensus.lastEntry;
    const knownCount = entries.length === 0 ? 0 : last.index + 1 - entries[0]!.index;
    // They answer an earlier request, and those for the present one follow.
    if (knownCount < 0) return;
    const message = new Message(MessageType.App, observerId, this.#leader.id);
    message.index = index(last.index);
    message.logTerm = term(last.term);
    message.entries = knownCount === 0 ? entries : entries.slice(knownCount);
    message.commit = index(last.index + message.entries.length);
    message.term = term(Math.max(this.#leader.term, consensus.term, entries.at(-1)?.term ?? 0));
    const isNewTerm = message.term > this.#leader.term;
    if (isNewTerm) message.from = NO_NODE;
    consensus.step(message);
    if (isNewTerm) this.#reevaluate();
  }

  #confirmRead({ context, index: readIndex }: ObserverReadIndex): void {
    const { consensus, observerId } = this.#deps;
    if (context.length === 0 || this.#leader.id === NO_NODE) return;
    const message = new Message(MessageType.ReadIndexResp, observerId, this.#leader.id);
    message.term = term(consensus.term);
    message.index = index(readIndex);
    message.entries = [new Entry(EntryType.Normal, term(0), index(0), context)];
    consensus.step(message);
  }

  #stored(storedIndex: number): void {
    this.#storedIndex = Math.max(this.#storedIndex, storedIndex);
    if (this.#source === null || this.#unconfirmedBytes < this.#confirmedBytes) return;
    if (storedIndex >= this.#deps.consensus.lastEntry.index) this.#unconfirmedBytes = 0;
    this.#sendProgress(this.#source);
  }

  #sendProgress(connection: MemberConnection): void {
    const { appliedIndex } = this.#deps.consensus;
    const progress: ObserverProgress = {
      source: this.sourceId,
      storedIndex: this.#storedIndex,
      fetchedIndex: this.#fetch.indexFrom(connection),
      appliedIndex,
      entriesBehind: this.entriesBehind,
      behindMs: Math.round(this.behindMs),
      isFetching: this.isFetching,
      unreached: [...this.#members].flatMap(([id, { isResponsive }]) => (isResponsive ? [] : id)),
      isLeaving: this.#isLeaving,
    };
    connection.send(frameOf(FrameKind.Progress, ObserverProgress, progress));
  }

  /** Decides anew who leads, where requests go and whom the observer follows. */
  #reevaluate(): void {
    if (this.#isStopped) return;
    const usable = this.#usable();
    const before = this.#leader;
    const leader = leaderAmong(
      usable.map(({ status }) => status!),
      this.#deps.consensus.term,
    );
    this.#leader = leader;
    const led = usable.filter(({ status }) => status!.leader === leader.id && status!.term === leader.term);
    if (leader.id !== before.id || leader.term !== before.term) this.#reportLeaderToRaft();
    if (this.#fetch.isUnderWay) this.#fetch.checkDonor();
    else this.#chooseSource(usable);
    // A follower that forwards a request hears at once when it is committed, so the source is the best of them.
    const direct = led.find(({ status }) => status!.id === leader.id);
    this.#route = direct ?? led.find((each) => each === this.#source) ?? led[0] ?? null;
    this.flush();
  }

  #reportLeaderToRaft(): void {
    if (this.#leader.id === NO_NODE) this.#deps.consensus.forgetLeader();
    else this.#append(NO_ENTRIES);
  }

  /** Ends the observer if it is a copy, or if, twice in a row, the only members with a leader are those that it cannot follow. */
  #checkRejection(): void {
    const { maxLearners } = this.#options;
    if (this.#responsive().some(({ status }) => status!.isDuplicate)) {
      this.stop();
      return this.#failed(
        new ObserverCloned("another observer is running with this observer's ID, so this observer is a clone"),
      );
    }
    const led = this.#responsive().flatMap(({ status }) => (status!.leader === NO_NODE ? [] : [status!]));
    const other = led.find((each) => each.maxLearners !== maxLearners);
    const hasDiverged = led.some((each) => each.hasDiverged);
    const wasRejected = this.#isRejected;
    this.#isRejected = this.#leader.id === NO_NODE && (hasDiverged || other !== undefined);
    if (!wasRejected || !this.#isRejected) return;
    this.stop();
    if (hasDiverged)
      this.#failed(new ObserverDiverged("this observer has entries that are not in its cluster's history"));
    else
      this.#failed(
        new Error(
          `an observer needs its cluster's limit of learners: start it with --max-learners=${other!.maxLearners}`,
        ),
      );
  }

  #chooseSource(usable: readonly MemberConnection[]): void {
    const { consensus } = this.#deps;
    // At the start the members get a moment to answer, or the quickest would be everybody's source.
    const isEarly = this.#ticks < this.#keepaliveTicks;
    if (isEarly && this.#connections.some(({ status, problem }) => status === null && problem === "")) return;
    const lastIndex = consensus.lastEntry.index;
    const old = this.#source;
    const connection = this.#bestOf(usable);
    if (connection === old) return;
    this.#source = connection === null || connection.status!.firstIndex > lastIndex + 1 ? null : connection;
    if (old !== null) this.#sendProgress(old);
    if (connection === null) return;
    if (this.#source === null) {
      const donor = this.#bestOf(this.#fetch.donorsAmong(usable));
      if (donor !== null) this.#fetch.begin(donor);
      return;
    }
    this.#options.log.info("following a member", { "remote-peer-id": idText(this.sourceId), "last-index": lastIndex });
    this.#unconfirmedBytes = 0;
    connection.send(frameOf(FrameKind.Follow, LogPosition, this.#position));
  }

  #bestOf(connections: readonly MemberConnection[]): MemberConnection | null {
    const { consensus, observerId } = this.#deps;
    const source = this.#source?.status ?? null;
    const isSourceBusy = this.#source?.isBusy === true;
    const lastIndex = consensus.lastEntry.index;
    const best = sourceAmong(
      connections.map(({ status }) => status!),
      { observerId, leader: this.#leader, lastIndex, dueIndex: this.#dueIndex, source, isSourceBusy },
    );
    return connections.find(({ status }) => status === best) ?? null;
  }
}
