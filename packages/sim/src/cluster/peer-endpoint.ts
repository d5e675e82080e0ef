/**
 * A member's end of the simulated network, in place of the transport over sockets. As there, a removed member that sends something is
 * told that it was removed, and messages for an unknown member are dropped.
 *
 * The network knows machines, and the member knows members. A machine has the id of its member unless there is a {@link Routing}.
 */

import { incompatibilityOf, type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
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

/** What an endpoint needs of the network. */
export interface MessageCarrier {
  carry(from: SimEndpoint, message: Message): void;
  carrySnapshot(from: SimEndpoint, snapshot: OutgoingSnapshot): void;
  snapshotForm(): "bbolt" | "files";
  isConnected(from: NodeId, to: NodeId): boolean;
}

/** The part of the server's transport that matters where a machine may run any member of any cluster. */
export interface Routing {
  readonly memberId: NodeId;
  /** The machine to which messages for a member go. `urls`: as the member list has them. */
  machineOf(memberId: NodeId, urls: readonly string[]): NodeId;
  /** Whether a message or a snapshot from this sender of the same cluster may reach Raft. */
  admits(sender: Routing): boolean;
  /** Whether the process at this member's address has accepted a stream, and that still stands. */
  hasStream(memberId: NodeId): boolean;
  /** As the transport's option of this name. */
  followerAhead(memberId: NodeId): void;
}

const CONNECT_EVERY_MS = 500;

/** The side of one member, for one of its processes. */
export class SimEndpoint implements PeerNetwork {
  /** The id of the machine. */
  readonly id: NodeId;
  readonly node: SimNode;
  readonly process: SimProcess;
  isStopped = false;
  readonly #network: MessageCarrier;
  readonly #listener: PeerNetworkCallbacks;
  /** The members this one sends to, and since when the link is active; null while nothing has come through. */
  readonly #peers: Map<NodeId, number | null> = new Map();
  readonly #remotes: Set<NodeId> = new Set();
  readonly #routing: Routing | null;
  /** By member. */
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
    if (!this.#peers.has(id)) this.#peers.set(id, null);
  }

  addRemote(id: NodeId, urls: readonly string[]): void {
    if (!this.#peers.has(id)) this.#urls.set(id, urls);
    this.#remotes.add(id);
  }

  removePeer(id: NodeId): void {
    this.#peers.delete(id);
    this.#remotes.delete(id);
  }

  activeSinceMs(id: NodeId): number | null {
    const sinceMs = this.#peers.get(id) ?? null;
    return sinceMs !== null && this.#isConnected(id) ? sinceMs : null;
  }

  stop(): void {
    this.isStopped = true;
    this.#outbox = [];
  }

  /** Whether the server's check of a request's headers lets the other member in. It is spared within one cluster. */
  accepts(from: SimEndpoint): boolean {
    if (from.#clusterId === this.#clusterId) return this.#routing?.admits(from.#routing!) ?? true;
    return incompatibilityOf(this.#identity(), lowerCased(requestHeaders(from.#identity())), silentLog) === null;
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
    return this.#network.isConnected(this.id, this.machineOf(memberId)) && this.#routing?.hasStream(memberId) !== false;
  }

  /** The member that this one expects at a machine. */
  #memberAt(machine: NodeId): NodeId {
    for (const id of this.#peers.keys()) if (this.machineOf(id) === machine) return id;
    return machine;
  }

  /** Called when the connection to a machine has broken. */
  connectionBroke(machine: NodeId): void {
    const id = this.#memberAt(machine);
    if (this.#peers.has(id)) this.#peers.set(id, null);
  }

  receive(from: SimEndpoint, message: Message): void {
    if (message.to !== this.memberId) return from.unreachable(this.id);
    const sender = from.memberId;
    this.#deliver(() => {
      // What counts is the member that sent this, not `message.from`: it may have forwarded the message for another.
      if (this.#listener.isRemoved(sender)) {
        from.#deliver(() => from.#listener.removedFromCluster(this.memberId));
        return;
      }
      // A request carries its sender's address, so a member can answer a new one before it has applied that it joined.
      if (!this.#peers.has(sender)) this.addRemote(sender, [peerUrlOf(from.node.name)]);
      this.#connectAll();
      if (this.#peers.get(sender) === null) this.#peers.set(sender, this.process.monotonicMs());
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
      if (this.#listener.isRemoved(from.memberId))
        from.#deliver(() => from.#listener.removedFromCluster(this.memberId));
      // The file is on the disk already, as when the sender is removed during a transfer. The member rejects and deletes it.
      this.#listener.receiveSnapshot(message, path, done);
    });
  }

  /** The transport dials each peer again and again, and so hears of its own removal without having sent a message. */
  dial(target: SimEndpoint): void {
    if (!this.#peers.has(target.memberId) || !target.accepts(this)) return;
    target.#deliver(() => {
      if (target.#listener.isRemoved(this.memberId))
        this.#deliver(() => this.#listener.removedFromCluster(target.memberId));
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
      snapshot.release();
      this.#listener.reportSnapshot(snapshot.message.to, status);
    });
  }

  /** The transport keeps a connection with every peer, also with one that it has nothing to say to, as two followers have not. */
  #connectAll(): void {
    const nowMs = this.process.monotonicMs();
    if (nowMs < this.#connectsAtMs) return;
    this.#connectsAtMs = nowMs + CONNECT_EVERY_MS;
    for (const [id, sinceMs] of this.#peers) {
      this.#peers.set(id, this.#isConnected(id) ? (sinceMs ?? nowMs) : null);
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

/** The headers as their receiver reads them. */
function lowerCased(headers: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
}

/** Whether the error is one with which a PeerNetworkOwner may refuse a message. */
function isRejection(error: unknown): boolean {
  return (
    error instanceof MalformedMessage ||
    error instanceof LocalMessageFromPeer ||
    error instanceof UnknownPeer ||
    error instanceof ProposalDropped
  );
}
