/**
 * Connects the Raft instance of an observer to the cluster, in place of a member's peer network. The observer runs Raft
 * as a follower that is not in the member list, so it never votes or campaigns. Its log, state machine and services are
 * the same as a member's.
 *
 * The real leader's Raft does not know the observer, so this class acts as the leader towards the observer's Raft. It
 * keeps a replication stream to every member (replication-stream.ts), and translates in both directions:
 *
 * 1. From the statuses that the members send, it determines who leads and which member to replicate from
 *    (source-selection.ts). That member is called the source.
 * 2. It passes the source's entries to Raft as a MsgApp that also commits them. Raft's MsgAppResp, which confirms that
 *    they are stored, goes to the source as a Progress frame.
 * 3. It passes a downloaded database to Raft as a MsgSnap (database-fetch.ts).
 * 4. It sends Raft's MsgProp to the real leader, directly or through any of its followers.
 * 5. It turns Raft's MsgReadIndex into a quorum read (quorum-read.ts), or sends it the same way as a MsgProp. It passes
 *    the resulting read index to Raft as a MsgReadIndexResp.
 *
 * Invariants:
 * - the observer's Raft log holds only committed entries, so it is never truncated, and any member can continue it;
 * - the observer moves to a higher term only when it learns of a leader or an entry of that term, because its proposals
 *   carry the term and are valid in no other;
 * - nothing is accepted from a member that has found the observer's log to have diverged from its own.
 */

import {
  LogPosition,
  MemberStanding,
  ObserverHello,
  ObserverProgress,
  ObserverRead,
  ObserverReadIndex,
  QuorumReadResponse,
} from "@quorate/api/messages";
import { idText, VERSIONS } from "@quorate/membership";
import { assert, NO_BYTES } from "@quorate/platform";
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
import type { StateMachine } from "../state-machine/state-machine.ts";
import { DatabaseFetch, type DatabaseFetchDeps } from "./database-fetch.ts";
import { DIVERGED_POSITION, type History, positionOf } from "./divergence-check.ts";
import { MemberConnection, type MemberConnectionListener } from "./member-connection.ts";
import { QuorumRead, quorumAmong } from "./quorum-read.ts";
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
  readonly state: History["state"] & Pick<StateMachine, "confState">;
}

/**
 * The Raft log of this observer has diverged from the cluster's history. The observer must discard its data and
 * replicate from scratch.
 */
export class ObserverDiverged extends Error {
  readonly kind = "ObserverDiverged";
}

/**
 * Another process has the same ID as this observer, for example because a machine was cloned. The clone must discard
 * its data and start over with a new ID.
 */
export class ObserverCloned extends Error {
  readonly kind = "ObserverCloned";
}

/** The state of an observer's connection to one member. */
export interface UpstreamConnection {
  /** The member's ID; {@link NO_NODE} if the connection goes to a fallback (seed) URL instead of a known member. */
  readonly memberId: NodeId;
  readonly urls: readonly string[];
  /** The member's last status; null unless it is connected and has sent data recently. */
  readonly status: MemberStanding | null;
  /** Why the member is not connected; "" if it is connected, or no attempt has failed yet. */
  readonly problem: string;
}

/**
 * While more bytes than this are queued on the replication stream, new proposals are dropped, and their callers time
 * out.
 */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;

export class Upstream implements PeerNetwork {
  readonly #deps: UpstreamDeps;
  readonly #options: MemberOptions;
  readonly #failed: (error: Error) => void;
  readonly #connectionListener: MemberConnectionListener;
  readonly #fetch: DatabaseFetch;
  readonly #keepaliveTicks: number;
  readonly #confirmedBytes: number;
  /**
   * The connections, keyed by member ID in the observer's member list. If another member has taken over a member's
   * address, the connection's status shows the ID of the member that actually responds.
   */
  readonly #members = new Map<NodeId, MemberConnection>();
  /** Connections to the configured fallback (seed) URLs. They exist only while no known member responds. */
  #seeds: readonly MemberConnection[] = [];
  #connections: readonly MemberConnection[] = [];
  #leader: Leader = { id: NO_NODE, term: 0 };
  #source: MemberConnection | null = null;
  /** The connection on which proposals and ReadIndex requests are sent. */
  #route: MemberConnection | null = null;
  /** The connections on which quorum reads are sent; empty if the observer reaches no quorum. */
  #quorum: readonly MemberConnection[] = [];
  /** The quorum read that has no result yet, or null. */
  #quorumRead: QuorumRead | null = null;
  #storedIndex: number;
  /**
   * The bytes of received entries that the observer has not yet acknowledged as stored. They count against the sending
   * member's flow-control window.
   */
  #unconfirmedBytes = 0;
  /**
   * `#highestIndex` is the highest applied index of any member, sampled once per election timeout. `#dueIndex` is the
   * previous sample. A member or this observer is up to date if it has applied `#dueIndex`.
   */
  #highestIndex = 0;
  #dueIndex = 0;
  #ticks = 0;
  /** The last tick at which the observer was replicating from a member and had no replication lag. */
  #keptUpTick = 0;
  #isLeaving = false;
  #isRejected = false;
  #isStopped = false;

  /**
   * `failed` is called with {@link ObserverDiverged}, {@link ObserverCloned}, or an error naming a setting that differs
   * from the cluster's.
   */
  constructor(deps: UpstreamDeps, options: MemberOptions, failed: (error: Error) => void) {
    this.#deps = deps;
    this.#options = options;
    this.#failed = failed;
    this.#keepaliveTicks = keepaliveTicksOf(options.electionTicks);
    this.#confirmedBytes = (options.streamLimits ?? STREAM_LIMITS).confirmedBytes;
    this.#storedIndex = deps.logStorage.lastIndex();
    this.#connectionListener = {
      hello: (connection) => {
        connection.helloIndex = deps.consensus.lastEntry.index;
        const { name, advertiseClientUrls: clientUrls } = options;
        return frameOf(FrameKind.Hello, ObserverHello, {
          id: deps.observerId,
          name,
          clientUrls,
          position: this.#position,
          version: VERSIONS.own,
          historyId: options.identity?.historyId ?? 0n,
          historyNonce: options.identity?.historyNonce ?? 0n,
          process: options.identity?.process ?? 0n,
          supportsWitness: true,
          revision: deps.state.store.revision,
        });
      },
      received: (connection, frame) => this.#received(connection, frame),
      ended: () => this.#reevaluate(),
    };
    this.#fetch = new DatabaseFetch(deps, options, {
      // The observer has downloaded a member's database, and will need the Raft entries that follow it. Ask that member
      // to keep them. By default it keeps them only briefly after the transfer, and loading the database can take
      // longer.
      arrived: (donor) => {
        this.#sendProgress(donor);
        donor.flush();
      },
      ended: () => {
        this.#leader = { id: NO_NODE, term: 0 };
        this.#reevaluate();
      },
      unproven: (member) => member.send(frameOf(FrameKind.Follow, LogPosition, DIVERGED_POSITION)),
    });
  }

  /** The member that the observer replicates from; {@link NO_NODE} if there is none. */
  get sourceId(): NodeId {
    return this.#source?.status?.id ?? NO_NODE;
  }

  /** True while a member's database is being downloaded or loaded. */
  get isFetching(): boolean {
    return this.#fetch.isUnderWay;
  }

  /** The number of databases fetched and installed since the observer started. */
  get fetchedCount(): number {
    return this.#fetch.count;
  }

  /**
   * The replication lag in entries: the number of entries that some member had applied an election timeout ago and that
   * the observer has not applied yet. Newer entries count as in flight.
   */
  get entriesBehind(): number {
    // Report a lag of at least one entry if the link is so slow that the member's status message is stuck behind its
    // entries. The exact lag is unknown in that case.
    const leastCount = this.#source?.isBackedUp === true ? 1 : 0;
    return Math.max(leastCount, this.#dueIndex - this.#deps.consensus.appliedIndex);
  }

  /** How long the observer has been lagging or has had no member to replicate from; 0 while it is caught up. */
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

  /** Notifies the members of a clean shutdown, so that none of them reports this observer as lost. */
  announceShutdown(): void {
    this.#isLeaving = true;
    for (const connection of this.#connections) this.#sendProgress(connection);
    this.flush();
  }

  send(message: Message): void {
    if (message.type === MessageType.AppResp) return this.#stored(message.index);
    const route = this.#route;
    if (route === null || route.waitingBytes > WAITING_BYTES_MAX) return;
    if (message.type === MessageType.ReadIndex) return this.#beginRead(route, message.entries[0]!.data);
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
    // Dial in the next turn: an entry may be partly applied right now, and the Hello frame reports the applied state.
    this.#options.timers.nextTurn(() => {
      if (this.#connections.includes(connection)) connection.dial();
    });
  }

  /** No-op: no member dials an observer, so it never has to respond to an unknown peer. */
  addRemote(): void {}

  /** No-op: an observer's fitness is not judged. Its replication streams have heartbeats of their own. */
  probe(): void {}

  removePeer(id: NodeId): void {
    this.#members.get(id)?.close();
    if (!this.#members.delete(id)) return;
    this.#listConnections();
    this.#options.timers.nextTurn(() => this.#reevaluate());
  }

  activeSinceMs(id: NodeId): number | null {
    return this.#connections.find((each) => each.isResponsive && each.status!.id === id)?.sinceMs ?? null;
  }

  /** Call once per heartbeat interval. */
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

  /**
   * Returns the connections to the responsive members that this observer may use. A member that reports that the
   * observer's log has diverged from its own is excluded. If that member is the leader, so are its followers, which may
   * lag too much to notice the divergence themselves.
   */
  #usable(): MemberConnection[] {
    const responsive = this.#responsive();
    const foreign = responsive.flatMap(({ status }) => (status!.hasDiverged ? [status!.id] : []));
    return responsive.filter(({ status }) => {
      const { id, leader, maxLearners } = status!;
      return !foreign.includes(id) && !foreign.includes(leader) && maxLearners === this.#options.maxLearners;
    });
  }

  /**
   * Connects to the seed URLs while no known member responds: all members may have been replaced while the observer was
   * offline.
   */
  #updateSeeds(): void {
    const isLost = ![...this.#members.values()].some(({ isResponsive }) => isResponsive);
    const { link } = this.#deps;
    const known = [...this.#members.values()].flatMap(({ urls }) => urls);
    const wanted = isLost ? link.seeds.filter((url) => !known.includes(url)) : [];
    // The list of seed URLs can change, for example through DNS. A seed that responds is kept even if it has left the
    // list, until a known member responds.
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
   * Has each new leader check that the log of this observer has not diverged from the cluster's, by sending it one
   * ReadIndex request. Comparing indexes with a member is not enough: if the observer is ahead, the member may simply
   * be lagging. ReadIndex yields a commit index that a quorum has confirmed, and only a diverged observer can be ahead
   * of that. If the leader is not connected, the request goes through one of its followers.
   */
  #verifyLeader(connection: MemberConnection): void {
    const { status } = connection;
    if (status === null || status.leader === NO_NODE || connection.confirmedTerm === status.term) return;
    if (status.leader !== status.id && this.activeSinceMs(status.leader) !== null) return;
    connection.send(this.#readFrame(FrameKind.Read, NO_BYTES));
    connection.flush();
  }

  /**
   * Requests a read index. If the previous quorum read has no result, some voters may have become unreachable, so this
   * request goes to the leader alone.
   */
  #beginRead(route: MemberConnection, context: Uint8Array): void {
    const isQuorumRead = this.#quorum.length > 0 && this.#quorumRead === null;
    this.#quorumRead = isQuorumRead ? new QuorumRead(context) : null;
    const frame = this.#readFrame(isQuorumRead ? FrameKind.QuorumRead : FrameKind.Read, context);
    for (const connection of isQuorumRead ? this.#quorum : [route]) connection.send(frame);
  }

  #readFrame(kind: FrameKind, context: Uint8Array): Uint8Array {
    const { consensus } = this.#deps;
    const read = { context, index: consensus.lastEntry.index, term: consensus.term, source: this.sourceId };
    return frameOf(kind, ObserverRead, read);
  }

  #received(connection: MemberConnection, frame: Uint8Array): void {
    if (frame[0] === FrameKind.Standing) {
      const status = MemberStanding.decode(frame, 1);
      // This observer replicates from the member, but the member's status says that it is not sending entries. Either
      // it has stopped, or it has not received the observer's request (the Follow frame) yet. Choose a member again in
      // both cases; duplicate entries are harmless.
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
    } else if (frame[0] === FrameKind.QuorumReadResponse && this.#quorumRead !== null) {
      const response = QuorumReadResponse.decode(frame, 1);
      const readIndex = this.#quorumRead.record(connection.status.id, response);
      if (readIndex !== null) this.#confirmRead({ context: response.context, index: readIndex });
    }
  }

  /**
   * Passes Raft the committed entries in `entries` that are not in its log yet. With no entries, the message only tells
   * Raft who the leader is.
   */
  #append(entries: readonly Entry[]): void {
    const { consensus, observerId } = this.#deps;
    const last = consensus.lastEntry;
    const knownCount = entries.length === 0 ? 0 : last.index + 1 - entries[0]!.index;
    // Drop these entries, because they would leave a gap in the log. The member sent them for an earlier replication
    // request (a Follow frame); the entries for the current request arrive later.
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
    if (this.#quorumRead?.isFor(context) === true) this.#quorumRead = null;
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

  /**
   * Re-evaluates who the leader is, which member receives the observer's requests, and which member the observer
   * replicates from.
   */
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
    // Send requests directly to the leader if it is connected. Otherwise send them through the member that this
    // observer replicates from. That member is the fastest alternative, because the leader sends new commit indexes
    // without delay to a follower that has forwarded a request.
    const direct = led.find(({ status }) => status!.id === leader.id);
    this.#route = direct ?? led.find((each) => each === this.#source) ?? led[0] ?? null;
    assert(this.#route?.status?.hasDiverged !== true, "no request goes to a member with another history");
    this.#quorum = quorumAmong(led, leader.id, this.#deps.state.confState.voters);
    this.flush();
  }

  #reportLeaderToRaft(): void {
    if (this.#leader.id === NO_NODE) this.#deps.consensus.forgetLeader();
    else this.#append(NO_ENTRIES);
  }

  /**
   * Shuts this observer down if the members reject it, which happens in two cases:
   *
   * - Another running observer has the same ID.
   * - In two consecutive checks, no member that has a leader is usable, because the observer's log has diverged or its
   *   --max-learners differs from the cluster's.
   */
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
    if (!this.#isRejected) return;
    // A member records a diverged observer's writes from its Hello frame, and the old members may have sent more since.
    // The observer reports those by reconnecting, before it quarantines them.
    const lastIndex = this.#deps.consensus.lastEntry.index;
    const outdated = this.#connections.filter(
      ({ status, helloIndex }) => status?.hasDiverged && helloIndex < lastIndex,
    );
    for (const connection of outdated) connection.close();
    if (!wasRejected || outdated.length > 0) return;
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
    // At startup, give all members a moment to respond. Otherwise every observer would replicate from the member that
    // responds fastest.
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
