/**
 * The simulated network between members. Each member gets an endpoint as its PeerNetwork. Every message is encoded and
 * decoded, so members share no objects. Messages may be delayed, reordered, duplicated or lost, and links may be cut in
 * one or both directions. Snapshots are copied from disk to disk as files, which takes time and may fail.
 *
 *   endpoint ── flush: encode ──▶ link: lost? cut? how long? ──▶ arrival: decode ──▶ the receiver's step()
 *                                    └── sometimes, and always if the receiver is down: reportUnreachable
 *
 * During a gray failure, the victim's traffic first crosses impaired-links.ts.
 *
 * A link preserves message order unless the run's configuration enables reordering. Forwarded proposals are never
 * duplicated: members would apply both copies, so a real transport must not repeat them either.
 */
import type { Probe, ProbeOutcome, Vitals } from "@quorate/member";
import type { OutgoingSnapshot, PeerNetwork, PeerNetworkCallbacks } from "@quorate/member/testing";
import { ioTimeout } from "@quorate/platform";
import { decodeMessage, encodeMessage, type Message, MessageType, messageTypeName, type NodeId } from "@quorate/raft";
import type { SimDisk } from "@quorate/wal/testing";
import type { Prng } from "../engine/prng.ts";
import type { NetworkConditions } from "../engine/run-config.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { ClusterView } from "./hooks.ts";
import {
  connectTimeoutMs,
  type DialOutcome,
  ImpairedLinks,
  type Impairment,
  REQUEST_BYTES,
  type Route,
} from "./impaired-links.ts";
import { type SimNode, SNAPSHOT_DIRECTORY } from "./node.ts";
import { LINK_TIMEOUT_MS, type MessageCarrier, type Routing, SimEndpoint } from "./peer-endpoint.ts";
import { ProcessEnded } from "./process.ts";

/** The state of the one-way link from one member to another. */
interface Link {
  readonly rng: Prng;
  /**
   * `cuts` is the number of active faults that cut this link. `stalls`, below, is the number of active faults that hold
   * back the link's messages.
   */
  cuts: number;
  /**
   * The number of active faults that silently drop all messages on this link. `dropsEntries` counts the faults that
   * drop only messages with Raft entries.
   */
  dropsAll: number;
  dropsEntries: number;
  stalls: number;
  /** The message deliveries that are held back while the link is stalled. */
  held: (() => void)[];
  lastArrivalMs: number;
  /** For each message kind, a function that resends the last message of that kind. */
  readonly replays: Map<number, () => void>;
}

/** The time after which a snapshot's sender notices that the receiver's process has exited. */
const BROKEN_CONNECTION_MS = 50;
const PROBE_PADDING_BYTES = 2000;
export const SNAPSHOT_BYTES_PER_MS = 10_000;

export class SimNetwork implements MessageCarrier {
  readonly conditions: NetworkConditions;
  /** The time by which all messages that were given an extra delay have arrived. */
  lastLateArrivalMs = 0;
  readonly #cluster: ClusterView;
  readonly #sim: SimRun;
  readonly #rng: Prng;
  readonly #endpoints: Map<NodeId, SimEndpoint> = new Map();
  readonly #links: Map<NodeId, Map<NodeId, Link>> = new Map();
  #impaired: ImpairedLinks | null = null;
  #snapshotCount = 0;

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    this.#sim = cluster.sim;
    this.#rng = cluster.sim.prngs.get("network");
    this.conditions = { ...cluster.sim.config.network };
    cluster.listen(this);
  }

  /** Creates the endpoint for the node's current process. */
  endpoint(node: SimNode, owner: PeerNetworkCallbacks, routing: Routing | null = null): PeerNetwork {
    const endpoint = new SimEndpoint(this, node, owner, routing);
    this.#endpoints.set(node.id, endpoint);
    return endpoint;
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#link(from, to).cuts > 0;
  }

  /** True if a fault blocks traffic from `from` to `to`, so that a connection between them stalls or breaks. */
  isBlocked(from: NodeId, to: NodeId, hasEntries: boolean): boolean {
    const { cuts, stalls, dropsAll, dropsEntries } = this.#link(from, to);
    return cuts + stalls + dropsAll + (hasEntries ? dropsEntries : 0) > 0;
  }

  /** True if `to` is listening and the link is open in both directions. */
  isConnected(from: NodeId, to: NodeId): boolean {
    return this.#listening(to) !== null && !this.isCut(from, to) && !this.isCut(to, from);
  }

  /** True if the machines are connected, and no Raft stream that `reader` has dialed has timed out. */
  hasStreams(reader: NodeId, writer: NodeId): boolean {
    return this.isConnected(reader, writer) && this.#impaired?.hasStreams(reader, writer) !== false;
  }

  get isImpaired(): boolean {
    return this.#impaired !== null;
  }

  /** Impairs the links between `victim` and `peers`, until the returned function is called. One member at a time. */
  impair(victim: NodeId, peers: readonly NodeId[], impairment: Impairment): () => void {
    const links = new ImpairedLinks({
      sim: this.#sim,
      victim,
      peers,
      impairment,
      endpointOf: (id) => this.#listening(id),
    });
    this.#impaired = links;
    return () => {
      this.#impaired = null;
      links.heal();
    };
  }

  /** Drops everything that `from` sends to `to`, until the returned function is called. */
  cut(from: NodeId, to: NodeId): () => void {
    const link = this.#link(from, to);
    link.cuts++;
    this.#endpoints.get(from)?.connectionBroke(to);
    this.#endpoints.get(to)?.connectionBroke(from);
    return () => {
      link.cuts--;
    };
  }

  /**
   * Silently drops messages from `from` to `to`, while the connection appears intact, until the returned function is
   * called.
   */
  blackHole(from: NodeId, to: NodeId, what: "dropsAll" | "dropsEntries"): () => void {
    const link = this.#link(from, to);
    link[what]++;
    return () => {
      link[what]--;
    };
  }

  /** Holds back all messages from `from` to `to`, including those in transit, until the returned function is called. */
  stall(from: NodeId, to: NodeId): () => void {
    const link = this.#link(from, to);
    link.stalls++;
    return () => {
      if (--link.stalls === 0) for (const arrive of link.held.splice(0)) this.#sim.time.after(0, arrive);
    };
  }

  /**
   * Breaks the connection, notifies `to`, and redelivers some of the last messages from `from`, however old they are.
   */
  replayOldMessages(from: NodeId, to: NodeId): void {
    const { replays, rng } = this.#link(from, to);
    this.#listening(to)?.unreachable(from);
    for (const travel of replays.values()) if (rng.oneIn(2)) travel();
  }

  /** Makes the member dial every peer that it can reach. */
  redial({ id }: SimNode): void {
    for (const [other, target] of this.#endpoints) if (this.isConnected(id, other)) this.#listening(id)?.dial(target);
  }

  /** Stops the random loss and delay of messages, and the random failure of snapshot transfers. */
  heal(): void {
    Object.assign(this.conditions, { lostOneIn: 0, lateOneIn: 0, snapshotBrokenOneIn: 0 });
  }

  /**
   * Called when a member's process has exited. Each connected member notices the broken connection either immediately
   * or never. Occasionally the disconnect is instead reported for a random member, which might still be running.
   */
  ended({ id, isObserver }: SimNode): void {
    if (isObserver) return;
    const ids = [...this.#endpoints.keys()];
    const believed = this.#rng.oneIn(10) ? (this.#rng.pickIfAny(ids) ?? id) : id;
    for (const other of ids) {
      if (other === believed || this.isCut(other, id) || this.isCut(id, other) || this.#rng.oneIn(3)) continue;
      this.#sim.time.after(this.conditions.delayMs, () => this.#listening(other)?.gone(believed));
    }
  }

  /** Transmits a Raft message from an endpoint. */
  carry(from: SimEndpoint, message: Message): void {
    if (!from.node.isImpostor) for (const listener of this.#cluster.on.sent) listener(from.node, message);
    const to = from.machineOf(message.to);
    const { conditions } = this;
    const link = this.#link(from.id, to);
    const isDropped = link.dropsAll > 0 || (link.dropsEntries > 0 && message.entries.length > 0);
    const isLost = isDropped || link.cuts > 0 || link.rng.oneIn(conditions.lostOneIn);
    this.#sim.trace.detail(from.node.name, () => `${isLost ? "loses" : "sends"} ${this.#describe(message)}`);
    if (isLost) {
      if (!isDropped && link.rng.oneIn(3)) from.unreachable(to);
      return;
    }
    const bytes = encodeMessage(message);
    const travel = (): void => this.#travel(from, to, bytes, link);
    if (this.#impaired?.covers(from.id, to)) {
      const shape = { isAppend: message.type === MessageType.App, sizeBytes: bytes.length };
      const isSent = this.#impaired.send(from.id, to, shape, travel);
      if (!isSent) from.unreachable(to);
      return;
    }

    travel();
    if (message.type === MessageType.Prop) return;
    link.replays.set(4 * message.type + 2 * Number(message.reject) + Number(message.context.length > 0), travel);
    if (link.rng.oneIn(conditions.duplicatedOneIn)) travel();
  }

  /**
   * Transmits a request that is not a Raft message, and calls `arrive` when it arrives. If it is lost,
   * either `broken` is called or no callback is, at random.
   */
  carryRequest(from: NodeId, to: NodeId, arrive: () => void, broken: () => void): void {
    const rng = this.#sim.prngs.get("requests between members");
    this.#carryBody({ from, to, dialer: from }, REQUEST_BYTES, rng, arrive, broken);
  }

  /** Like {@link carryRequest}, on a connection that `to` has dialed. */
  carryResponse(from: NodeId, to: NodeId, arrive: () => void, broken: () => void): void {
    const rng = this.#sim.prngs.get("requests between members");
    this.#carryBody({ from, to, dialer: to }, REQUEST_BYTES, rng, arrive, broken);
  }

  /** Transmits a probe and its response. `done` is called once, in an event of the sender's process. */
  carryProbe(from: SimEndpoint, memberId: NodeId, probe: Probe, done: (outcome: ProbeOutcome) => void): void {
    const { process } = from;
    const to = from.machineOf(memberId);
    const sizeBytes = REQUEST_BYTES + (probe.isPadded ? PROBE_PADDING_BYTES : 0);
    const carry = (sender: NodeId, receiver: NodeId, arrive: () => void): void => {
      const route = { from: sender, to: receiver, dialer: from.id };
      const isTooLarge = probe.isPadded && this.#link(sender, receiver).dropsEntries > 0;
      if (!isTooLarge) this.#carryBody(route, sizeBytes, this.#sim.prngs.get("probes"), arrive, () => {});
    };

    let isDone = false;
    const end = (outcome: ProbeOutcome): void => {
      if (isDone) return;
      isDone = true;
      done(outcome);
    };

    const request = (): void => {
      const sentMs = process.monotonicMs();
      const timeout = ioTimeout(process, LINK_TIMEOUT_MS, () => end({ kind: "unanswered" }));
      const respond = (receive: () => void): void => carry(to, from.id, () => process.deliver(receive, to));
      const answered = (vitals: Vitals | null): void => {
        timeout.cancel();
        end({ kind: "answered", roundTripMs: process.monotonicMs() - sentMs, vitals });
      };

      carry(from.id, to, () => {
        const target = this.#listening(to);
        if (target === null) return respond(() => end({ kind: "refused" }));

        const isMeant = target.memberId === memberId;
        target.receiveProbe(from, probe.vitals, (vitals) => respond(() => answered(isMeant ? vitals : null)));
      });
    };

    if (!probe.isOnNewConnection) return request();
    this.#dial(from.id, to, (kind) => process.deliver(() => (kind === "open" ? request() : end({ kind })), to));
  }

  #dial(from: NodeId, to: NodeId, done: (outcome: DialOutcome) => void): void {
    const isCut = this.isCut(from, to) || this.isCut(to, from);
    if (isCut) this.#sim.time.after(connectTimeoutMs(this.#sim), () => done("unconnected"));
    else if (this.#impaired?.covers(from, to)) this.#impaired.dial(from, to, done);
    else done("open");
  }

  #carryBody(route: Route, sizeBytes: number, rng: Prng, arrive: () => void, broken: () => void): void {
    const { conditions } = this;
    const link = this.#link(route.from, route.to);
    const lateMs = rng.oneIn(conditions.lateOneIn) ? rng.between(0, conditions.lateMs) : 0;
    const end = (): void => {
      if (link.stalls > 0) link.held.push(end);
      else if (link.cuts + link.dropsAll === 0 && !rng.oneIn(conditions.lostOneIn)) arrive();
      else if (rng.oneIn(2)) broken();
    };
    const tookMs = conditions.delayMs * rng.between(0.5, 1.5) + lateMs;
    this.#crossImpaired(route, sizeBytes, () => this.#sim.time.after(tookMs, end), broken);
  }

  /** Calls `crossed` at once, unless the route is impaired. */
  #crossImpaired(route: Route, sizeBytes: number, crossed: () => void, broken: () => void): void {
    if (this.#impaired?.covers(route.from, route.to)) this.#impaired.transfer(route, sizeBytes, crossed, broken);
    else crossed();
  }

  /**
   * Randomly chooses the format of the next snapshot: etcd's bbolt format or Quorate's own database files. Both occur
   * in production, because etcd accepts only bbolt, while Quorate members request the files.
   */
  snapshotForm(): "bbolt" | "files" {
    const form = this.#rng.oneIn(2) ? "bbolt" : "files";
    this.#sim.count(form === "bbolt" ? "snapshotsAsBbolt" : "snapshotsAsFiles");
    return form;
  }

  /** Transfers the snapshot file of a MsgSnap. */
  carrySnapshot(from: SimEndpoint, snapshot: OutgoingSnapshot): void {
    const { time, trace } = this.#sim;
    const to = from.machineOf(snapshot.message.to);
    for (const listener of this.#cluster.on.sent) listener(from.node, snapshot.message);
    trace.line(from.node.name, () => `sends ${this.#describe(snapshot.message)}, ${snapshot.sizeBytes} bytes`);
    const isBroken = this.#rng.oneIn(this.conditions.snapshotBrokenOneIn);
    const tookMs = this.conditions.delayMs + (snapshot.sizeBytes / SNAPSHOT_BYTES_PER_MS) * (isBroken ? 0.5 : 1);
    const bytes = encodeMessage(snapshot.message);
    const arrive = (): void => {
      // Read the snapshot file as late as possible, to detect a sender that deletes the file too early.
      const target = this.#listening(to);
      if (from.process.isEnded) return;
      const file = from.node.disk.contents(snapshot.path);
      const path = `${SNAPSHOT_DIRECTORY}/tmp1-${++this.#snapshotCount}`;
      const isWhole = !isBroken && !this.isCut(from.id, to) && file.length === snapshot.sizeBytes;
      const isMeant = target?.memberId === snapshot.message.to;
      if (!isMeant || !target.accepts(from) || !isWhole || !writeDurably(target.node.disk, path, file)) {
        trace.line(from.node.name, () => "loses the snapshot on its way");
        from.snapshotEnded(snapshot, "failed");
        return;
      }
      let isAnswered = false;
      const answer = (status: "finished" | "failed"): void => {
        if (!isAnswered) from.snapshotEnded(snapshot, status);
        isAnswered = true;
      };
      this.#cluster.trigger(target.node, "snapshot arrives");
      target.receiveSnapshot(from, decodeMessage(Buffer.from(bytes)), path, (error) => {
        trace.line(target.node.name, () => `takes the snapshot: ${error?.message ?? "done"}`);
        answer(error === null ? "finished" : "failed");
      });
      // If the connection breaks while the receiver is installing the snapshot, the leader sends the same file again.
      if (this.conditions.snapshotBrokenOneIn > 0 && this.#rng.oneIn(2)) {
        time.after(this.#rng.between(0, 2 * target.node.timing.storageMs), () => {
          const again = `${SNAPSHOT_DIRECTORY}/tmp1-${++this.#snapshotCount}`;
          if (this.#listening(to) !== target || !writeDurably(target.node.disk, again, file)) return;
          target.receiveSnapshot(from, decodeMessage(Buffer.from(bytes)), again, () => {});
        });
      }
      // If either process exits in the meantime, the connection breaks.
      const watch = (): void => {
        if (isAnswered) return;
        if (target.isStopped || target.process.isEnded) answer("failed");
        else time.after(BROKEN_CONNECTION_MS, watch);
      };
      watch();
    };

    const route = { from: from.id, to, dialer: from.id };
    const timedOut = (): void => from.snapshotEnded(snapshot, "failed");
    this.#crossImpaired(route, snapshot.sizeBytes, () => time.after(tookMs, arrive), timedOut);
  }

  #travel(from: SimEndpoint, to: NodeId, bytes: Uint8Array, link: Link): void {
    const { conditions } = this;
    const { time, trace, config } = this.#sim;
    const { rng } = link;
    let arrivalMs = time.nowMs + conditions.delayMs * (1 + conditions.jitter * rng.between(-1, 1));
    if (rng.oneIn(conditions.lateOneIn)) {
      arrivalMs += rng.between(0, conditions.lateMs);
      const lateMs = arrivalMs - time.nowMs;
      if (lateMs > config.electionMs)
        trace.line(from.node.name, () => `a message for ${this.#cluster.nameOf(to)} takes ${lateMs.toFixed(0)} ms`);
      this.lastLateArrivalMs = Math.max(this.lastLateArrivalMs, arrivalMs);
    }
    if (!rng.oneIn(conditions.reorderedOneIn)) {
      arrivalMs = Math.max(arrivalMs, link.lastArrivalMs);
      link.lastArrivalMs = arrivalMs;
    }
    // A message that is already in transit when a partition begins may still be delivered.
    const isPastCuts = rng.oneIn(2);
    const arrive = (): void => {
      const target = this.#listening(to);
      if (link.stalls > 0) link.held.push(arrive);
      else if (target === null || !target.accepts(from) || (link.cuts > 0 && !isPastCuts)) from.unreachable(to);
      else target.receive(from, decodeMessage(Buffer.from(bytes)));
    };
    time.at(arrivalMs, arrive);
  }

  #listening(id: NodeId): SimEndpoint | null {
    const endpoint = this.#endpoints.get(id);
    return endpoint === undefined || endpoint.isStopped || endpoint.process.isEnded ? null : endpoint;
  }

  #link(from: NodeId, to: NodeId): Link {
    let links = this.#links.get(from);
    if (links === undefined) {
      links = new Map();
      this.#links.set(from, links);
    }
    let link = links.get(to);
    if (link === undefined) {
      link = {
        rng: this.#sim.prngs.get(`link ${from} ${to}`),
        cuts: 0,
        dropsAll: 0,
        dropsEntries: 0,
        stalls: 0,
        held: [],
        lastArrivalMs: 0,
        replays: new Map(),
      };
      links.set(to, link);
    }
    return link;
  }

  /** Formats a message for the trace, such as `MsgApp to m2, term 3, after 3/40, 3/41 3/42, commit 39`. */
  #describe(message: Message): string {
    const { type, to, term, logTerm, index, entries, commit, reject, rejectHint, context, snapshot } = message;
    const parts = [`${messageTypeName(type)} to ${this.#cluster.nameOf(to)}, term ${term}`];
    if (entries.length > 0)
      parts.push(`after ${logTerm}/${index}`, entries.map((each) => `${each.term}/${each.index}`).join(" "));
    else if (index > 0) parts.push(`${logTerm}/${index}`);
    if (commit > 0) parts.push(`commit ${commit}`);
    if (reject) parts.push(`REJECTED, hint ${rejectHint}`);
    if (context.length > 0) parts.push(`context ${Buffer.from(context).toString("hex")}`);
    if (snapshot !== null) parts.push(`snapshot ${snapshot.metadata.term}/${snapshot.metadata.index}`);
    return parts.join(", ");
  }
}

/** Writes and fsyncs a file. Returns false if the disk fails. */
export function writeDurably(disk: SimDisk, path: string, bytes: Uint8Array): boolean {
  try {
    const file = disk.open(path, "create");
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
    file.close();
    disk.syncDirectory(path.slice(0, path.lastIndexOf("/")));
    return true;
  } catch (error) {
    if (error instanceof ProcessEnded) return false;
    if ((error as { code?: unknown }).code === undefined) throw error;
    try {
      if (disk.exists(path)) disk.remove(path);
    } catch (second) {
      // The sender must be notified of the failure even if the receiver's process crashes during this cleanup.
      if (!(second instanceof ProcessEnded)) throw second;
    }
    return false;
  }
}
