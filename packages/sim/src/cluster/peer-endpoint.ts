/**
 * A member's endpoint on the simulated network, which replaces the peer transport over sockets. Like the real
 * transport, it notifies a removed member of its removal when that member sends a message, and drops messages to
 * unknown members.
 *
 * The network addresses machines, while Raft addresses members. A machine has its member's ID unless a {@link Routing}
 * maps between them.
 */

import { incompatibilityOf, type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import { LinkActivity, type Probe, type ProbeOutcome, type Vitals } from "@quorate/member";
import type { OutgoingSnapshot, PeerNetwork, PeerNetworkCallbacks } from "@quorate/member/testing";
import { VERSIONS } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import {
  FollowerAhead,
  LocalMessageFromPeer,
  MalformedMessage,
  type Message,
  MessageType,
  type NodeId,
  ProposalDropped,
  UnknownPeer,
} from "@quorate/raft";
import { peerUrlOf, type SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

/** The network operations that an endpoint uses. */
export interface MessageCarrier {
  carry(from: SimEndpoint, message: Message): void;
  carrySnapshot(from: SimEndpoint, snapshot: OutgoingSnapshot): void;
  carryProbe(from: SimEndpoint, memberId: NodeId, probe: Probe, done: (outcome: ProbeOutcome) => void): void;
  snapshotForm(): "bbolt" | "files";
  hasStreams(reader: NodeId, writer: NodeId): boolean;
}

/**
 * Maps members to machines, as the server's transport does. Needed in runs where a machine may run any member of any
 * cluster.
 */
export interface Routing {
  readonly memberId: NodeId;
  /** Returns the machine that receives a member's messages. `urls` are the member's peer URLs from the member list. */
  machineOf(memberId: NodeId, urls: readonly string[]): NodeId;
  /** True if messages and snapshots from this sender, which is in the same cluster, may be passed to Raft. */
  admits(sender: Routing): boolean;
  isOtherHistory(peer: Routing): boolean;
  /** True if the process at this member's address has accepted a stream that is still open. */
  hasStream(memberId: NodeId): boolean;
  /**
   * Called when a follower's log turns out to be ahead of the leader's log. Mirrors the real peer transport's
   * `followerAhead` option.
   */
  followerAhead(memberId: NodeId): void;
}

interface Peer {
  readonly activity: LinkActivity;
  /** True while the Raft streams are open. A snapshot has its own connection, so it can fail without them. */
  hasStreams: boolean;
}

const CONNECT_EVERY_MS = 500;
/** The default of --raft-read-timeout and --raft-write-timeout. */
export const LINK_TIMEOUT_MS = 5000;
export const LINK_HEARTBEAT_MS: number = LINK_TIMEOUT_MS / 3;

/** The peer transport of one member, for the lifetime of one process. */
export class SimEndpoint implements PeerNetwork {
  /** The ID of the machine. */
  readonly id: NodeId;
  readonly node: SimNode;
  readonly process: SimProcess;
  isStopped = false;
  readonly #network: MessageCarrier;
  readonly #listener: PeerNetworkCallbacks;
  readonly #peers: Map<NodeId, Peer> = new Map();
  readonly #remotes: Set<NodeId> = new Set();
  readonly #routing: Routing | null;
  /** Peer URLs by member ID. */
  readonly #urls: Map<NodeId, readonly string[]> = new Map();
  #outbox: Message[] = [];
  #connectsAtMs = 0;

  constructor(network: MessageCarrier, node: SimNode, owner: PeerNetworkCallbacks, routing: Routing | null = null) {
    this.#routing = routing;
    this.#network = network;
    this.id = node.id;
    this.node = node;
    this.process = node.process;
    this.#listener = owner;
  }

  get memberId(): NodeId {
    return this.#routing?.memberId ?? this.id;
  }

  machineOf(memberId: NodeId): NodeId {
    return this.#routing?.machineOf(memberId, this.#urls.get(memberId) ?? []) ?? memberId;
  }

  send(message: Message): void {
    if (this.isStopped) return;
    if (!this.#peers.has(message.to) && !this.#remotes.has(message.to)) return;
    this.#outbox.push(message);
  }

  flush(): void {
    const outbox = this.#outbox;
    this.#outbox = [];
    for (const message of outbox) {
      if (message.type === MessageType.Snap) this.#sendSnapshot(message);
      else this.#network.carry(this, message);
    }
  }

  addPeer(id: NodeId, urls: readonly string[]): void {
    this.#urls.set(id, urls);
    if (!this.#peers.has(id)) this.#peers.set(id, { activity: new LinkActivity(id, this.process), hasStreams: false });
  }

  addRemote(id: NodeId, urls: readonly string[]): void {
    if (!this.#peers.has(id)) this.#urls.set(id, urls);
    this.#remotes.add(id);
  }

  removePeer(id: NodeId): void {
    this.#peers.delete(id);
    this.#remotes.delete(id);
  }

  /** Unlike the real transport, the endpoint notices a partition or the exit of a peer at once. */
  activeSinceMs(id: NodeId): number | null {
    const sinceMs = this.#peers.get(id)?.activity.activeSinceMs ?? null;
    return sinceMs !== null && this.#isConnected(id) ? sinceMs : null;
  }

  probe(id: NodeId, probe: Probe, done: (outcome: ProbeOutcome) => void): void {
    const peer = this.#peers.get(id);
    const isOnNewConnection = probe.isOnNewConnection || peer?.activity.activeSinceMs === null;
    this.#network.carryProbe(this, id, { ...probe, isOnNewConnection }, (outcome) => {
      if (!this.isStopped && this.#peers.get(id) === peer) done(outcome);
    });
  }

  /** Responds to a probe. The peer port answers anybody, but exchanges vitals only within its cluster. */
  receiveProbe(from: SimEndpoint, vitals: Vitals, respond: (vitals: Vitals | null) => void): void {
    const isSameCluster = from.#clusterId === this.#clusterId;
    this.#deliver(() => respond(isSameCluster ? this.#listener.exchangeVitals(from.memberId, vitals) : null), from.id);
  }

  stop(): void {
    this.isStopped = true;
    this.#outbox = [];
  }

  /**
   * True if this endpoint accepts messages from `from`. A sender in the same cluster is accepted unless the
   * {@link Routing} rejects it. A sender in another cluster must pass the real server's check of the peer request
   * headers.
   */
  accepts(from: SimEndpoint): boolean {
    if (from.#clusterId === this.#clusterId) return this.#routing?.admits(from.#routing!) ?? true;
    return incompatibilityOf(this.#identity(), lowerCased(requestHeaders(from.#identity())), silentLog) === null;
  }

  #removedBy(peer: SimEndpoint): void {
    const mayBeForced = this.#routing?.isOtherHistory(peer.#routing!);
    this.#deliver(() => this.#listener.removedFromCluster(peer.memberId, mayBeForced));
  }

  get #clusterId(): bigint {
    return this.node.machine.resources.state.membership.clusterId;
  }

  #identity(): LocalIdentity {
    const { serverVersion } = this.node;
    const minClusterVersion = VERSIONS.minCluster;
    return { memberId: this.memberId, clusterId: this.#clusterId, serverVersion, minClusterVersion, peerUrls: [] };
  }

  #isConnected(memberId: NodeId): boolean {
    return this.#network.hasStreams(this.id, this.machineOf(memberId)) && this.#routing?.hasStream(memberId) !== false;
  }

  /** Returns the ID of the member that this endpoint expects at a machine. */
  #memberAt(machine: NodeId): NodeId {
    for (const id of this.#peers.keys()) if (this.machineOf(id) === machine) return id;
    return machine;
  }

  /** Called when the connection to a machine has broken. */
  connectionBroke(machine: NodeId): void {
    this.#closeStreams(this.#memberAt(machine));
  }

  #openStreams(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.hasStreams) return;

    peer.hasStreams = true;
    peer.activity.activate();
  }

  #closeStreams(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;

    peer.hasStreams = false;
    peer.activity.deactivate();
  }

  receive(from: SimEndpoint, message: Message): void {
    if (message.to !== this.memberId) return from.unreachable(this.id);
    const sender = from.memberId;
    this.#deliver(() => {
      // Check the member that transmitted the message, not `message.from`: the message may have been forwarded.
      if (this.#listener.isRemoved(sender)) {
        from.#removedBy(this);
        return;
      }
      // Register an unknown sender as a peer. A real peer request carries the sender's address, so a member can respond
      // to a new member even before it has applied the change that adds that member.
      if (!this.#peers.has(sender)) this.addRemote(sender, [peerUrlOf(from.node.name)]);
      this.#connectAll();
      this.#openStreams(sender);
      try {
        this.#listener.step(message);
      } catch (error) {
        if (error instanceof FollowerAhead) this.#routing?.followerAhead(message.from);
        if (!isRejection(error)) throw error;
      }
    }, from.id);
  }

  receiveSnapshot(from: SimEndpoint, message: Message, path: string, done: (error: Error | null) => void): void {
    this.#deliver(() => {
      if (this.#listener.isRemoved(from.memberId)) from.#removedBy(this);
      // Deliver the snapshot even if its sender has been removed. This simulates a removal during the transfer, after
      // which the file is already on disk. The receiving member rejects and deletes the file.
      this.#listener.receiveSnapshot(message, path, done);
    });
  }

  /**
   * Models the transport's periodic redial of a peer, through which a member learns of its own removal without sending
   * a message.
   */
  dial(target: SimEndpoint): void {
    if (!this.#peers.has(target.memberId) || !target.accepts(this)) return;
    target.#deliver(() => {
      if (target.#listener.isRemoved(this.memberId)) this.#removedBy(target);
    });
  }

  gone(machine: NodeId): void {
    const id = this.#memberAt(machine);
    if (!this.#peers.has(id)) return;
    this.connectionBroke(machine);
    this.#deliver(() => this.#listener.peerGone(id));
  }

  unreachable(machine: NodeId): void {
    const id = this.#memberAt(machine);
    this.connectionBroke(machine);
    this.#deliver(() => this.#listener.reportUnreachable(id));
  }

  snapshotEnded(snapshot: OutgoingSnapshot, status: "finished" | "failed"): void {
    this.#deliver(() => {
      const activity = this.#peers.get(snapshot.message.to)?.activity;
      if (status === "finished") activity?.activate();
      else activity?.deactivate();

      snapshot.release();
      this.#listener.reportSnapshot(snapshot.message.to, status);
    });
  }

  /**
   * Refreshes the state of all links. The real transport keeps a connection to every peer, even between two followers
   * that exchange no messages.
   */
  #connectAll(): void {
    const nowMs = this.process.monotonicMs();
    if (nowMs < this.#connectsAtMs) return;
    this.#connectsAtMs = nowMs + CONNECT_EVERY_MS;

    const lastHeartbeatMs = nowMs - (nowMs % LINK_HEARTBEAT_MS);
    for (const [id, peer] of this.#peers) {
      if (!this.#isConnected(id)) this.#closeStreams(id);
      else if (!peer.hasStreams) this.#openStreams(id);
      else peer.activity.recheck(lastHeartbeatMs, this.#listener);
    }
  }

  #sendSnapshot(message: Message): void {
    const send = (error: Error | null, snapshot: OutgoingSnapshot | null): void => {
      if (this.isStopped) snapshot?.release();
      else if (error !== null || snapshot === null) this.#listener.reportSnapshot(message.to, "failed");
      else this.#network.carrySnapshot(this, snapshot);
    };
    this.#listener.openSnapshot(message, send, this.#network.snapshotForm());
  }

  #deliver(what: () => void, source: NodeId | "transport" = "transport"): void {
    this.process.deliver(() => {
      if (!this.isStopped) what();
    }, source);
  }
}

/** Returns the headers with lowercase names, as the receiver sees them. */
function lowerCased(headers: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
}

/** True if the error is one of the expected errors with which a member rejects a peer message. */
function isRejection(error: unknown): boolean {
  return (
    error instanceof MalformedMessage ||
    error instanceof LocalMessageFromPeer ||
    error instanceof UnknownPeer ||
    error instanceof ProposalDropped
  );
}
