/**
 * Carries Raft messages between members over sockets, like etcd's rafthttp. It has one {@link Peer} for each other
 * member, and a {@link PeerHandler} for the requests that arrive at the peer port.
 *
 *   Member ── send, flush ──▶ PeerTransport ─▶ Peer ─▶ streams they dialed, single requests, snapshots ~~▶ members
 *   Member ◀── step … ─────── PeerTransport ◀─ streams we dialed, the peer port ◀~~~~~~~~~~~~~~~~~~~~~~~~ members
 *
 * Guarantees, which transport.test.ts checks:
 * - the member's callbacks are never called reentrantly: events that occur while it calls the transport are delivered
 *   in the next event-loop turn;
 * - a message reaches Raft only if it is addressed to this member, its type is a network type, its sender was not
 *   removed, and it arrived on its sender's stream. Any other message is logged and dropped, and its connection stays
 *   open;
 * - no callback is called after {@link stop}.
 */

import type { ServerResponse } from "node:http";
import type { Link } from "@quorate/health";
import { type DialerOptions, urlsOf } from "@quorate/host/peers/dialer";
import { linkHeartbeatMs, REMOTES } from "@quorate/host/peers/limits";
import type { LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import type {
  OutgoingSnapshot,
  PeerNetwork,
  PeerNetworkCallbacks,
  PeerRequests,
  Probe,
  ProbeOutcome,
  Vitals,
} from "@quorate/member";
import { idText } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import { Intervals, type LogFields } from "@quorate/platform";
import {
  FollowerAhead,
  isLocalType,
  LocalMessageFromPeer,
  MalformedMessage,
  type Message,
  MessageType,
  messageTypeName,
  NO_NODE,
  type NodeId,
  ProposalDropped,
  UnknownPeer,
} from "@quorate/raft";
import { UNKNOWN_SNAPSHOT_SENDER } from "../metrics/peer-metrics.ts";
import { EncodedEntries } from "./message-frames.ts";
import { Peer } from "./peer.ts";
import { PeerHandler } from "./peer-handler.ts";
import { Pipeline } from "./pipeline.ts";
import type { RootPasswordGate } from "./root-password-gate.ts";
import type { PeerPort } from "./router.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { type PeerEvents, PeerLink, type Received, type StreamKind, type TransportDeps } from "./transport-deps.ts";
import { WitnessGate } from "./witness-gate.ts";

export interface PeerTransportOptions
  extends LocalIdentity,
    Pick<DialerOptions, "features" | "followed">,
    Omit<TransportDeps, "local" | "events" | "witnessGate"> {
  readonly owner: PeerNetworkCallbacks;
  /**
   * Called when a peer rejects our Raft stream with status 410; see {@link PeerEvents.streamRejected}. Default: the
   * event is ignored.
   */
  readonly streamRejected?: PeerEvents["streamRejected"];
  /**
   * Called for a follower whose commit index is beyond this leader's Raft log. Default: the follower's message is
   * logged as rejected.
   */
  readonly followerAhead?: (id: NodeId) => void;
}

/** The message types that a leader or a candidate sends. */
const SENT_BY_LEADERS: ReadonlySet<MessageType> = new Set([
  MessageType.App,
  MessageType.Heartbeat,
  MessageType.Snap,
  MessageType.Vote,
  MessageType.PreVote,
]);

export class PeerTransport implements PeerNetwork, PeerEvents {
  readonly #owner: PeerNetworkCallbacks;
  readonly #options: PeerTransportOptions;
  readonly #deps: TransportDeps;
  readonly #snapshots = new SnapshotSender();
  readonly #encoded = new EncodedEntries();
  readonly #peers = new Map<NodeId, Peer>();
  /** The peers' URLs in the member list. */
  readonly #listedUrls = new Map<NodeId, readonly string[]>();
  /** The peers as an array, because every event-loop turn iterates over them. */
  #peerList: readonly Peer[] = [];
  /** The senders that are not (yet) in our member list. Messages to them are sent as individual requests. */
  readonly #remotes = new Map<NodeId, Pipeline>();
  readonly #intervals: Intervals;
  #isStopped = false;
  /** The peers that have reported this member as removed, each with `mayBeForced` of its most certain report. */
  readonly #removers = new Map<NodeId, boolean>();
  /** The removed members whose messages were rejected, so that the rejection is logged only once per member. */
  readonly #rejected = new Set<NodeId>();

  /** The events to deliver in the next event-loop turn: unreachable peers and finished snapshot transfers. */
  readonly #unreachable = new Set<NodeId>();
  readonly #ended: { readonly id: NodeId; readonly status: "finished" | "failed" }[] = [];
  #isNotifyScheduled = false;

  constructor(options: PeerTransportOptions) {
    const { timers, clock, log, timeouts } = options;
    this.#owner = options.owner;
    this.#options = options;
    const witnessGate = new WitnessGate(() => options.features?.isRequiredLocally() === true, clock, log);
    this.#deps = { ...options, local: options, events: this, witnessGate };
    options.gate?.attach({
      disconnect: (id) => this.#peers.get(id)?.disconnect(),
      moved: (id) => {
        const listed = this.#listedUrls.get(id);
        if (listed !== undefined) this.addPeer(id, listed);
      },
    });
    this.#intervals = new Intervals(timers);
    this.#intervals.every(linkHeartbeatMs(timeouts), () => {
      for (const peer of this.#peerList) {
        peer.heartbeat();
        peer.link.recheck(peer.heardMs(), this.#owner);
      }
    });
    this.#intervals.every(timeouts.writeMs / 3, () => {
      for (const peer of this.#peerList) peer.closeStalled();
    });
  }

  /** Returns the routes that the transport serves, for `peerRouter`. `requests` handles all but Raft's messages. */
  portWith(requests: PeerRequests, passwordGate?: RootPasswordGate): PeerPort {
    return {
      ...this.#deps,
      passwordGate,
      handlers: new PeerHandler(this.#deps, requests, passwordGate).handlers,
      accepts: (request, response) => {
        if (!this.#isStopped) this.#options.followed?.incoming(request, response);
        return !this.#isStopped;
      },
      rejected: (name) => {
        if (name === "snapshot" || name === "filesSnapshot")
          this.#deps.metrics.snapshotsFrom(UNKNOWN_SNAPSHOT_SENDER).failures.add();
      },
    };
  }

  send(message: Message): void {
    if (this.#isStopped) return;
    const peer = this.#peers.get(message.to);
    if (peer !== undefined) {
      if (message.type === MessageType.Snap) void this.#snapshots.send(message, peer.link);
      else peer.send(message);
      return;
    }
    const remote = this.#remotes.get(message.to);
    if (message.type === MessageType.Snap) this.snapshotEnded(message.to, "failed");
    else if (remote !== undefined) remote.send(message);
    else if (this.#deps.log.isEnabled("debug")) {
      this.#deps.log.debug("ignored message send request; unknown remote peer target", {
        type: messageTypeName(message.type),
        "unknown-target-peer-id": idText(message.to),
      });
    }
  }

  flush(): void {
    const peers = this.#peerList;
    for (let i = 0; i < peers.length; i++) peers[i]!.flush();
    this.#encoded.forget();
  }

  addPeer(id: NodeId, urls: readonly string[]): void {
    const { gate, local, log } = this.#deps;
    const parsed = urlsOf(gate?.urlsOf(id, urls) ?? urls) ?? urlsOf(urls);
    if (this.#isStopped || id === local.memberId) return;
    this.#listedUrls.set(id, urls);
    const fields = this.#fieldsOf(id, urls);
    if (parsed === null) return log.error("cannot use the URLs of a member", fields);
    const known = this.#peers.get(id);
    if (known !== undefined) {
      // Adding a known peer only updates its URLs. Known peers are added again at every start, after every snapshot,
      // and when their URLs change.
      if (known.move(parsed)) log.info("updated remote peer", fields);
      return;
    }
    this.#remotes.get(id)?.stop();
    this.#remotes.delete(id);
    this.#peers.set(id, new Peer(new PeerLink(id, parsed, this.#deps), this.#encoded));
    this.#peerList = [...this.#peers.values()];
    log.info("added remote peer", fields);
  }

  addRemote(id: NodeId, urls: readonly string[]): void {
    const { local, log } = this.#deps;
    if (this.#isStopped || id === local.memberId || this.#peers.has(id) || this.#remotes.has(id)) return;
    const parsed = urlsOf(urls);
    const fields = this.#fieldsOf(id, urls);
    if (parsed === null || this.#remotes.size >= REMOTES) return log.warn("ignored remote peer", fields);
    this.#remotes.set(id, new Pipeline(new PeerLink(id, parsed, this.#deps)));
    log.info("added new remote peer", fields);
  }

  removePeer(id: NodeId): void {
    const { local, log } = this.#deps;
    const fields = { "local-member-id": idText(local.memberId), "removed-remote-peer-id": idText(id) };
    this.#remotes.get(id)?.stop();
    this.#remotes.delete(id);
    const peer = this.#peers.get(id);
    if (peer === undefined) return log.warn("skipped removing already removed peer", fields);
    this.#peers.delete(id);
    this.#listedUrls.delete(id);
    this.#peerList = [...this.#peers.values()];
    peer.stop();
    this.#snapshots.cancel(id);
    log.info("removed remote peer", fields);
  }

  /** The link status of each peer, according to the latest probes. */
  get links(): Link[] {
    return this.#peerList.map(({ status }) => status);
  }

  probe(id: NodeId, probe: Probe, done: (outcome: ProbeOutcome) => void): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) this.#later(() => done({ kind: "failed" }));
    else peer.prober.probe(probe, done);
  }

  activeSinceMs(id: NodeId): number | null {
    return this.#peers.get(id)?.link.activeSinceMs ?? null;
  }

  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#intervals.stop();
    this.#snapshots.cancel(null);
    for (const peer of this.#peers.values()) peer.stop();
    for (const remote of this.#remotes.values()) remote.stop();
    this.#peers.clear();
    this.#peerList = [];
    this.#remotes.clear();
  }

  /**
   * @internal Handles a Raft message from a peer. The transport's streams and handlers call this method and the methods
   * below.
   */
  received(message: Message, via: NodeId | null): Received {
    if (this.#isStopped) return "refused";
    const { local, log } = this.#deps;
    if (this.#owner.isRemoved(message.from)) {
      // Log only once per removed member: after --force-new-cluster, the old members that still run keep sending
      // heartbeats to this member.
      if (!this.#rejected.has(message.from)) {
        this.#rejected.add(message.from);
        log.warn("rejected Raft message from removed member", {
          "local-member-id": idText(local.memberId),
          "removed-member-id": idText(message.from),
        });
      }
      return "removed sender";
    }
    if (message.to !== local.memberId) {
      log.warn("rejected Raft message to mismatch member", {
        "local-member-id": idText(local.memberId),
        "mismatch-member-id": idText(message.to),
      });
      return "mismatched";
    }
    const problem =
      this.#unknownSenderProblem(message) ?? problemOf(message, via, local.memberId) ?? this.#step(message);
    if (problem === null) return "stepped";
    log.warn("failed to process Raft message", {
      "local-member-id": idText(local.memberId),
      "message-type": messageTypeName(message.type),
      from: idText(message.from),
      error: problem,
    });
    return "refused";
  }

  /**
   * Returns why a message from a sender outside the member list is rejected, or null to accept it. Unknown senders may
   * send the message types of a leader or candidate. Such a sender may be a member that was added while this one was
   * down.
   */
  #unknownSenderProblem({ type, from }: Message): string | null {
    if (this.#peers.has(from)) return null;
    return SENT_BY_LEADERS.has(type) ? null : "the sender is no member of this cluster";
  }

  /** @internal */
  gone(id: NodeId): void {
    if (!this.#isStopped) this.#owner.peerGone(id);
  }

  unreachable(id: NodeId): void {
    this.#unreachable.add(id);
    this.#notifyLater();
  }

  /** @internal */
  snapshotEnded(id: NodeId, status: "finished" | "failed"): void {
    this.#ended.push({ id, status });
    this.#notifyLater();
  }

  /** @internal */
  openSnapshot(
    message: Message,
    done: (error: Error | null, snapshot: OutgoingSnapshot | null) => void,
    form?: SnapshotForm,
  ): void {
    this.#later(() => this.#owner.openSnapshot(message, done, form));
  }

  /** @internal */
  streamRejected(by: NodeId, supersession: string): void {
    if (!this.#isStopped) this.#options.streamRejected?.(by, supersession);
  }

  /** @internal */
  removedFromCluster(by: NodeId, mayBeForced: boolean): void {
    const last = this.#removers.get(by);
    if (last === false || last === mayBeForced) return;
    this.#removers.set(by, mayBeForced);
    this.#later(() => this.#owner.removedFromCluster(by, mayBeForced));
  }

  /**
   * Passes the message to Raft. Returns the reason if Raft rejects it, or null. Any other error is a bug and is
   * rethrown.
   */
  #step(message: Message): string | null {
    try {
      this.#owner.step(message);
      return null;
    } catch (error) {
      if (error instanceof FollowerAhead && this.#options.followerAhead !== undefined) {
        this.#options.followerAhead(message.from);
        return null;
      }
      if (
        error instanceof MalformedMessage ||
        error instanceof LocalMessageFromPeer ||
        error instanceof UnknownPeer ||
        error instanceof ProposalDropped
      ) {
        return error.message;
      }
      throw error;
    }
  }

  #later(notify: () => void): void {
    this.#deps.timers.nextTurn(() => this.#isStopped || notify());
  }

  #notifyLater(): void {
    if (this.#isNotifyScheduled || this.#isStopped) return;
    this.#isNotifyScheduled = true;
    this.#deps.timers.nextTurn(() => {
      this.#isNotifyScheduled = false;
      const unreachable = [...this.#unreachable];
      const ended = this.#ended.splice(0);
      this.#unreachable.clear();
      for (const id of unreachable) if (!this.#isStopped) this.#owner.reportUnreachable(id);
      for (const { id, status } of ended) if (!this.#isStopped) this.#owner.reportSnapshot(id, status);
    });
  }

  /** @internal */
  receiveSnapshot(message: Message, path: string, done: (error: Error | null) => void): void {
    if (this.#isStopped) done(new Error("server stopped"));
    else this.#owner.receiveSnapshot(message, path, done);
  }

  #fieldsOf(id: NodeId, urls: readonly string[]): LogFields {
    const localId = idText(this.#deps.local.memberId);
    return { "local-member-id": localId, "remote-peer-id": idText(id), "remote-peer-urls": urls };
  }

  /** @internal */
  exchangeVitals(id: NodeId, vitals: Vitals): Vitals {
    return this.#owner.exchangeVitals(id, vitals);
  }

  /** @internal */
  hasPeer(id: NodeId): boolean {
    return this.#peers.has(id);
  }

  /** @internal */
  isRemoved(id: NodeId): boolean {
    return this.#owner.isRemoved(id);
  }

  /** @internal */
  attach(id: NodeId, kind: StreamKind, response: ServerResponse): void {
    const peer = this.#peers.get(id)!;
    if (kind === "stream Message") {
      peer.messageWriter.attach(response);
      if (!this.#isStopped) this.#owner.peerConnected(id);
    } else {
      peer.appendWriter.attach(response);
    }
  }
}

/**
 * Returns why the message cannot have come from its claimed sender, or from the network at all. Returns null if it is
 * plausible.
 */
function problemOf(message: Message, via: NodeId | null, local: NodeId): string | null {
  const { from, type } = message;
  if (isLocalType(type)) return "the message is of a type that does not cross the network";
  if (type === MessageType.Snap) return "a snapshot came without its file";
  if (from === NO_NODE) return "the message names no sender";
  if (from === local) return "the message names us as its sender";
  // Members forward these message types on behalf of other members, so `from` names the original sender and not the
  // forwarder.
  const isForwarded =
    type === MessageType.Prop || type === MessageType.ReadIndex || type === MessageType.TransferLeader;
  if (via !== null && from !== via && !isForwarded) return "the message names another sender than sent it";
  return null;
}
