/**
 * The network between simulated members. Each member gets an endpoint of it as its PeerNetwork. Every message is
 * encoded and decoded, so members share no objects. It may be delayed, overtaken, doubled or lost, and links may be cut
 * one way or both. Snapshots are copied from disk to disk as files, which takes time and may break off.
 *
 *   endpoint ── flush: encode ──▶ link: lost? cut? how long? ──▶ arrival: decode ──▶ owner.step
 *                                    └── sometimes, and always if nobody listens there: reportUnreachable
 *
 * As with the transport over sockets, a removed member that sends something is told that it was removed, messages for
 * an unknown member are dropped, and messages keep their order on a link unless the seed says otherwise. Forwarded
 * proposals are never doubled: members would apply both copies, so a transport must not repeat them.
 */

import type { OutgoingSnapshot, PeerNetwork, PeerNetworkOwner } from "@quorate/member/testing";
import {
  decodeMessage,
  encodeMessage,
  LocalMessageFromPeer,
  MalformedMessage,
  type Message,
  MessageType,
  type NodeId,
  ProposalDropped,
  UnknownPeer,
} from "@quorate/raft";
import type { SimDisk } from "@quorate/wal/testing";
import type { Random } from "@quorate/world";
import type { SimProcess } from "./sim-process.ts";
import type { SimTime } from "./sim-time.ts";
import type { Trace } from "./trace.ts";

/** How the links behave; "one in" 0 means never. */
export interface NetworkPace {
  /** The mean time that a message takes. */
  delayMs: number;
  lostOneIn: number;
  doubledOneIn: number;
  /** One in this many messages may arrive before earlier ones of its link. */
  overtakenOneIn: number;
  /** One in this many messages takes up to `lateMs` instead of the ordinary time. */
  lateOneIn: number;
  lateMs: number;
  snapshotBrokenOneIn: number;
}

/** The machine and process that a member runs in. */
export interface Host {
  readonly name: string;
  readonly process: SimProcess;
  readonly disk: SimDisk;
  /** An existing directory, for received snapshots. */
  readonly snapshotDirectory: string;
}

export interface NetworkObserver {
  /** Called for each message that leaves its member. The message is borrowed. */
  sent(from: NodeId, message: Message): void;
}

/** The state of the way from one member to another. */
interface Link {
  isCut: boolean;
  /** Messages sent before this time arrive after it. */
  stalledUntilMs: number;
  lastArrivalMs: number;
}

/** How soon the sender of a snapshot notices that the receiver's process has ended. */
const BROKEN_CONNECTION_MS = 50;
const SNAPSHOT_BYTES_PER_MS = 10_000;

export class SimNetwork {
  readonly pace: NetworkPace;
  readonly #time: SimTime;
  readonly #random: Random;
  readonly #trace: Trace;
  readonly #observer: NetworkObserver;
  readonly #endpoints: Map<NodeId, SimEndpoint> = new Map();
  readonly #links: Map<NodeId, Map<NodeId, Link>> = new Map();
  #snapshotCount = 0;
  readonly counts = { sent: 0, delivered: 0, lost: 0, snapshots: 0, snapshotsAsFiles: 0 };

  constructor(time: SimTime, random: Random, pace: NetworkPace, observer: NetworkObserver, trace: Trace) {
    this.#time = time;
    this.#random = random;
    this.pace = pace;
    this.#observer = observer;
    this.#trace = trace;
  }

  /** The endpoint for one process of a member. */
  endpoint(id: NodeId, host: Host, owner: PeerNetworkOwner): PeerNetwork {
    const endpoint = new SimEndpoint(this, id, host, owner);
    this.#endpoints.set(id, endpoint);
    return endpoint;
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#link(from, to).isCut;
  }

  /** Drops everything that `from` sends to `to`, until healed. */
  cut(from: NodeId, to: NodeId): void {
    this.#link(from, to).isCut = true;
    this.#endpoints.get(from)?.connectionBroke(to);
    this.#endpoints.get(to)?.connectionBroke(from);
  }

  /** Holds back everything from `from` to `to` for a while, messages under way included, like a connection that stalls. */
  stall(from: NodeId, to: NodeId, forMs: number): void {
    const link = this.#link(from, to);
    link.stalledUntilMs = Math.max(link.stalledUntilMs, this.#time.nowMs + forMs);
  }

  /**
   * Called when a member's process has ended. Each member connected with it notices at once, or not at all. Now and
   * then they take another member for the one that ended, although it still runs.
   */
  ended(id: NodeId): void {
    const believed = this.#oneIn(10) ? [...this.#endpoints.keys()][this.#random.below(this.#endpoints.size)]! : id;
    for (const other of this.#endpoints.keys()) {
      if (other === believed || this.isCut(other, id) || this.isCut(id, other) || this.#oneIn(3)) continue;
      const { delayMs } = this.pace;
      this.#time.after(delayMs, () => this.#listening(other)?.gone(believed));
    }
  }

  healAll(): void {
    for (const links of this.#links.values()) for (const link of links.values()) link.isCut = false;
  }

  /** Whether the link is open both ways. */
  isConnected(from: NodeId, to: NodeId): boolean {
    return this.#listening(to) !== null && !this.isCut(from, to) && !this.isCut(to, from);
  }

  /** Carries a message that an endpoint sends. */
  carry(from: SimEndpoint, message: Message): void {
    this.counts.sent++;
    this.#observer.sent(from.id, message);
    const bytes = encodeMessage(message);
    const { to } = message;
    const { pace } = this;
    const link = this.#link(from.id, to);
    if (link.isCut || this.#oneIn(pace.lostOneIn)) {
      this.counts.lost++;
      this.#trace.line(from.host.name, () => `lost ${this.#trace.describe(message)}`);
      if (this.#random.below(3) === 0) from.unreachable(to);
      return;
    }
    this.#trace.line(from.host.name, () => `sends ${this.#trace.describe(message)}`);
    this.#travel(from, to, bytes, link);
    if (message.type !== MessageType.Prop && this.#oneIn(pace.doubledOneIn)) this.#travel(from, to, bytes, link);
  }

  #travel(from: SimEndpoint, to: NodeId, bytes: Uint8Array, link: Link): void {
    const { pace } = this;
    let arrivalMs = this.#time.nowMs + pace.delayMs * (0.5 + this.#random.below(1000) / 1000);
    if (this.#oneIn(pace.lateOneIn)) arrivalMs += (this.#random.below(1000) / 1000) * pace.lateMs;
    if (!this.#oneIn(pace.overtakenOneIn)) {
      arrivalMs = Math.max(arrivalMs, link.lastArrivalMs);
      link.lastArrivalMs = arrivalMs;
    }
    // If the link is cut while the message is under way, it may have passed already.
    const isPast = this.#random.below(2) === 0;
    this.#time.after(arrivalMs - this.#time.nowMs, () => this.#arrive(from, to, bytes, isPast));
  }

  #arrive(from: SimEndpoint, to: NodeId, bytes: Uint8Array, isPastCuts: boolean): void {
    const target = this.#listening(to);
    const { stalledUntilMs } = this.#link(from.id, to);
    if (stalledUntilMs > this.#time.nowMs) {
      this.#time.after(stalledUntilMs - this.#time.nowMs, () => this.#arrive(from, to, bytes, isPastCuts));
      return;
    }
    if (target === null || (this.isCut(from.id, to) && !isPastCuts)) {
      this.counts.lost++;
      from.unreachable(to);
      return;
    }
    this.counts.delivered++;
    target.receive(from, decodeMessage(Buffer.from(bytes)));
  }

  /** Carries a file in place of a MsgSnap. */
  /** Draws the form of the next snapshot: etcd takes only bbolt, and our members ask for the files. */
  snapshotForm(): "bbolt" | "files" {
    if (this.#oneIn(2)) return "bbolt";
    this.counts.snapshotsAsFiles++;
    return "files";
  }

  carrySnapshot(from: SimEndpoint, snapshot: OutgoingSnapshot): void {
    const { to } = snapshot.message;
    this.counts.snapshots++;
    this.#observer.sent(from.id, snapshot.message);
    this.#trace.line(
      from.host.name,
      () => `sends a snapshot of ${snapshot.sizeBytes} bytes: ${this.#trace.describe(snapshot.message)}`,
    );
    const isBroken = this.#oneIn(this.pace.snapshotBrokenOneIn);
    const tookMs = this.pace.delayMs + (snapshot.sizeBytes / SNAPSHOT_BYTES_PER_MS) * (isBroken ? 0.5 : 1);
    const bytes = encodeMessage(snapshot.message);
    this.#time.after(tookMs, () => {
      // The file is read as late as possible, which shows whether its owner removes it too early.
      const target = this.#listening(to);
      if (from.host.process.isEnded) return;
      const file = from.host.disk.contents(snapshot.path);
      if (target === null || isBroken || this.isCut(from.id, to) || file.length !== snapshot.sizeBytes) {
        this.#trace.line(from.host.name, () => "lost the snapshot on its way");
        from.snapshotEnded(to, snapshot, "failed");
        return;
      }
      const path = `${target.host.snapshotDirectory}/received-${++this.#snapshotCount}.snap.db`;
      if (!store(target.host.disk, path, file)) {
        from.snapshotEnded(to, snapshot, "failed");
        return;
      }
      let isAnswered = false;
      const answer = (status: "finished" | "failed"): void => {
        if (!isAnswered) from.snapshotEnded(to, snapshot, status);
        isAnswered = true;
      };
      target.receiveSnapshot(from, decodeMessage(Buffer.from(bytes)), path, (error) => {
        this.#trace.line(target.host.name, () => `takes the snapshot: ${error?.message ?? "done"}`);
        answer(error === null ? "finished" : "failed");
      });
      // If either process ends meanwhile, the connection breaks.
      const watch = (): void => {
        if (isAnswered) return;
        if (target.isStopped || target.host.process.isEnded) answer("failed");
        else this.#time.after(BROKEN_CONNECTION_MS, watch);
      };
      watch();
    });
  }

  #listening(id: NodeId): SimEndpoint | null {
    const endpoint = this.#endpoints.get(id);
    return endpoint === undefined || endpoint.isStopped || endpoint.host.process.isEnded ? null : endpoint;
  }

  #link(from: NodeId, to: NodeId): Link {
    let links = this.#links.get(from);
    if (links === undefined) {
      links = new Map();
      this.#links.set(from, links);
    }
    let link = links.get(to);
    if (link === undefined) {
      link = { isCut: false, stalledUntilMs: 0, lastArrivalMs: 0 };
      links.set(to, link);
    }
    return link;
  }

  #oneIn(times: number): boolean {
    return times > 0 && this.#random.below(times) === 0;
  }
}

/** The side of one member, for one of its processes. */
class SimEndpoint implements PeerNetwork {
  readonly id: NodeId;
  readonly host: Host;
  isStopped = false;
  readonly #network: SimNetwork;
  readonly #owner: PeerNetworkOwner;
  /** The members this one sends to, and since when the link is active; null while nothing has come through. */
  readonly #peers: Map<NodeId, number | null> = new Map();
  readonly #remotes: Set<NodeId> = new Set();
  #outbox: Message[] = [];

  constructor(network: SimNetwork, id: NodeId, host: Host, owner: PeerNetworkOwner) {
    this.#network = network;
    this.id = id;
    this.host = host;
    this.#owner = owner;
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

  addPeer(id: NodeId, _urls: readonly string[]): void {
    if (!this.#peers.has(id)) this.#peers.set(id, null);
  }

  addRemote(id: NodeId, _urls: readonly string[]): void {
    this.#remotes.add(id);
  }

  removePeer(id: NodeId): void {
    this.#peers.delete(id);
    this.#remotes.delete(id);
  }

  activeSinceMs(id: NodeId): number | null {
    const sinceMs = this.#peers.get(id) ?? null;
    return sinceMs !== null && this.#network.isConnected(this.id, id) ? sinceMs : null;
  }

  stop(): void {
    this.isStopped = true;
    this.#outbox = [];
  }

  /** Called when the connection to a peer has broken. */
  connectionBroke(id: NodeId): void {
    if (this.#peers.has(id)) this.#peers.set(id, null);
  }

  receive(from: SimEndpoint, message: Message): void {
    this.#tell(() => {
      // What counts is the member that sent this, not `message.from`: it may have forwarded the message for another.
      if (this.#owner.isRemoved(from.id)) {
        from.#tell(() => from.#owner.removedFromCluster(this.id));
        return;
      }
      // A request carries its sender's address, so a member can answer a new one before it has applied that it joined.
      if (!this.#peers.has(from.id)) this.#remotes.add(from.id);
      if (this.#peers.get(from.id) === null) this.#peers.set(from.id, this.host.process.monotonicMs());
      try {
        this.#owner.step(message);
      } catch (error) {
        if (!isRefusal(error)) throw error;
      }
    });
  }

  receiveSnapshot(from: SimEndpoint, message: Message, path: string, done: (error: Error | null) => void): void {
    this.#tell(() => {
      if (this.#owner.isRemoved(from.id)) from.#tell(() => from.#owner.removedFromCluster(this.id));
      else this.#owner.receiveSnapshot(message, path, done);
    });
  }

  gone(id: NodeId): void {
    if (!this.#peers.has(id)) return;
    this.connectionBroke(id);
    this.#tell(() => this.#owner.peerGone(id));
  }

  unreachable(id: NodeId): void {
    this.connectionBroke(id);
    this.#tell(() => this.#owner.reportUnreachable(id));
  }

  snapshotEnded(id: NodeId, snapshot: OutgoingSnapshot, status: "finished" | "failed"): void {
    this.#tell(() => {
      snapshot.release();
      this.#owner.reportSnapshot(id, status);
    });
  }

  #sendSnapshot(message: Message): void {
    const send = (error: Error | null, snapshot: OutgoingSnapshot | null): void => {
      if (this.isStopped) snapshot?.release();
      else if (error !== null || snapshot === null) this.#owner.reportSnapshot(message.to, "failed");
      else this.#network.carrySnapshot(this, snapshot);
    };
    this.#owner.openSnapshot(message, send, this.#network.snapshotForm());
  }

  #tell(what: () => void): void {
    this.host.process.deliver(() => {
      if (!this.isStopped) what();
    });
  }
}

/** Whether the error is one with which a PeerNetworkOwner may refuse a message. */
function isRefusal(error: unknown): boolean {
  return (
    error instanceof MalformedMessage ||
    error instanceof LocalMessageFromPeer ||
    error instanceof UnknownPeer ||
    error instanceof ProposalDropped
  );
}

/** Writes a file. False if the disk fails. */
function store(disk: SimDisk, path: string, bytes: Uint8Array): boolean {
  try {
    const file = disk.open(path, "create");
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
    file.close();
    disk.syncDirectory(path.slice(0, path.lastIndexOf("/")));
    return true;
  } catch (error) {
    if ((error as { code?: unknown }).code === undefined) throw error;
    return false;
  }
}
