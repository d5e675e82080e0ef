/**
 * Simulates the replication streams between observers and members, and the database transfers to observers. A stream
 * behaves like a TCP connection over the links of network.ts: lost or blocked data arrives late and in order, until the
 * connection breaks.
 *
 *   flush ─▶ send queue ─▶ delay; while the link is blocked, wait or break ─▶ the receiver's process
 *
 * Each side of a broken stream is notified immediately, later, or never.
 */
import {
  type FetchedDatabase,
  MemoryReplicationStream,
  type ReplicationStream,
  type ReplicationStreamListener,
  type UpstreamLink,
} from "@quorate/member/testing";
import { NO_NODE } from "@quorate/raft";
import type { Prng } from "../engine/prng.ts";
import type { ClusterView } from "./hooks.ts";
import { type SimNetwork, SNAPSHOT_BYTES_PER_MS, writeDurably } from "./network.ts";
import { CHECKPOINT_PATH, peerUrlOf, type SimNode, SNAPSHOT_DIRECTORY } from "./node.ts";
import type { SimProcess } from "./process.ts";

interface End {
  readonly node: SimNode;
  readonly process: SimProcess;
}

/** One direction of a connection. */
interface Direction {
  readonly from: End;
  readonly to: End;
  /** The deliveries that are still in transit, oldest first. */
  readonly sent: { readonly dueMs: number; readonly arrive: () => void }[];
  /** The deliveries that have arrived and wait for the receiver's process. */
  readonly arrived: (() => void)[];
}

interface Connection {
  readonly outbound: Direction;
  readonly inbound: Direction;
  readonly observerSide: MemoryReplicationStream;
  readonly memberSide: MemoryReplicationStream;
}

/**
 * The largest payload that counts as a small packet. One network fault passes only small packets. That fault blocks a
 * replication stream that has more than this many bytes to send.
 */
const SMALL_BYTES = 100;
/**
 * The possible values of N, where each retry of a blocked connection breaks the connection with probability 1/N. A
 * blocked connection retries every half heartbeat. Each simulation run picks one value.
 */
const BREAKS_ONE_IN = [20, 200, 2000];
/** The timeout of a database transfer. The server's real timeout is minutes, which is longer than a run. */
const FETCH_MS = 15_000;
const UNKNOWN_HOST: ReplicationStream = { send: () => {}, flush: () => {}, waitingBytes: 0, close: () => {} };

export class SimReplicationStreams {
  /**
   * For each observer, the peer URLs in its command-line flags. These are the members' URLs at the time the observer
   * last started.
   */
  readonly #seeds = new Map<SimNode, readonly string[]>();
  readonly #memberUrls: () => readonly string[];
  readonly #cluster: ClusterView;
  readonly #network: SimNetwork;
  readonly #rng: Prng;
  /** The connections that have not broken. */
  readonly #connections = new Set<Connection>();
  readonly #breaksOneIn: number;
  #fetchCount = 0;

  constructor(cluster: ClusterView, network: SimNetwork, memberUrls: () => readonly string[]) {
    this.#memberUrls = memberUrls;
    this.#cluster = cluster;
    this.#network = network;
    this.#rng = cluster.sim.prngs.get("lines");
    this.#breaksOneIn = cluster.sim.prngs.parameter("lines break", BREAKS_ONE_IN);
    cluster.listen(this);
  }

  /** Creates the link through which the current process of an observer connects to the members. */
  linkOf(node: SimNode): UpstreamLink {
    const observer = { node, process: node.process };
    const seeds = this.#memberUrls();
    this.#seeds.set(node, seeds);
    return {
      seeds,
      dial: (urls, owner) => this.#dial(observer, urls, owner),
      fetchDatabase: (urls, leastIndex, done) => this.#fetch(observer, urls, leastIndex, done),
    };
  }

  /**
   * True if the running observer knows no address of any current member. Members never dial observers, so such an
   * observer must be restarted with updated flags.
   */
  isStranded(node: SimNode): boolean {
    const known = [...this.#seeds.get(node)!, ...node.member.upstream!.connections.flatMap(({ urls }) => urls)];
    return !this.#memberUrls().some((url) => known.includes(url));
  }

  /** Breaks the streams between an observer and a member, like a router that drops its connection state. */
  cut(observer: SimNode, member: SimNode): void {
    for (const each of this.#connections) {
      if (each.outbound.from.node === observer && each.outbound.to.node === member) this.#break(each);
    }
  }

  /** Breaks the streams of an exited process after a short delay, so data that it has sent may still arrive. */
  ended(_node: SimNode, process: SimProcess): void {
    for (const each of this.#connections) {
      if (each.outbound.from.process !== process && each.outbound.to.process !== process) continue;
      this.#cluster.sim.time.after(this.#rng.between(0, 2 * this.#network.conditions.delayMs), () => this.#break(each));
    }
  }

  /** A member of another cluster rejects the observer by the cluster ID in its request. */
  #listenerAt(observer: End, urls: readonly string[]): End | null {
    const node = this.#cluster.nodes.find(({ name, state }) => state === "up" && urls.includes(peerUrlOf(name)));
    const clusterOf = ({ machine }: SimNode): bigint => machine.resources.state.membership.clusterId;
    return node === undefined || clusterOf(node) !== clusterOf(observer.node) ? null : { node, process: node.process };
  }

  #dial(observer: End, urls: readonly string[], owner: ReplicationStreamListener): ReplicationStream {
    const member = this.#listenerAt(observer, urls);
    if (member === null) return this.#refused(observer, owner);
    const outbound: Direction = { from: observer, to: member, sent: [], arrived: [] };
    const inbound: Direction = { from: member, to: observer, sent: [], arrived: [] };
    const { ofObserver: observerSide, ofMember: memberSide } = MemoryReplicationStream.pair(
      (arrive) => this.#send(connection, outbound, arrive),
      (arrive) => this.#send(connection, inbound, arrive),
    );
    const connection: Connection = { outbound, inbound, observerSide, memberSide };
    this.#connections.add(connection);
    observerSide.owner = owner;
    this.#send(connection, outbound, () => {
      const { replicationSender: feeds } = member.node.member;
      if (feeds.canAccept) memberSide.owner = feeds.accept(memberSide);
      else memberSide.close();
    });
    return observerSide;
  }

  /**
   * Simulates a failed dial. If the target process is not running, its machine refuses the connection. A machine
   * without power never responds.
   */
  #refused({ process }: End, owner: ReplicationStreamListener): ReplicationStream {
    if (this.#rng.oneIn(4)) return UNKNOWN_HOST;
    const refusal = process.after(2 * this.#network.conditions.delayMs, () => owner.closed("connection refused"));
    return { ...UNKNOWN_HOST, close: () => refusal.cancel() };
  }

  #send(connection: Connection, direction: Direction, arrive: () => void): void {
    if (!this.#connections.has(connection)) return;
    const { time, config } = this.#cluster.sim;
    const { conditions } = this.#network;
    const rng = this.#rng;
    let delayMs = conditions.delayMs * (1 + conditions.jitter * rng.between(-1, 1));
    if (rng.oneIn(conditions.lostOneIn)) delayMs += rng.between(0, 2 * config.heartbeatMs);
    if (rng.oneIn(conditions.lateOneIn)) delayMs += rng.between(0, conditions.lateMs);
    if (direction.sent.push({ dueMs: time.nowMs + delayMs, arrive }) === 1)
      time.after(delayMs, () => this.#pass(connection, direction));
  }

  /** Called when the oldest pending delivery in this direction of the connection is due to arrive. */
  #pass(connection: Connection, direction: Direction): void {
    if (!this.#connections.has(connection)) return;
    const { time, config } = this.#cluster.sim;
    const { from, to, sent, arrived } = direction;
    const { waitingBytes } = direction === connection.outbound ? connection.observerSide : connection.memberSide;
    if (this.#network.isBlocked(from.node.id, to.node.id, waitingBytes > SMALL_BYTES)) {
      if (this.#rng.oneIn(this.#breaksOneIn)) this.#break(connection);
      else time.after(config.heartbeatMs / 2, () => this.#pass(connection, direction));
      return;
    }
    while (sent.length > 0 && sent[0]!.dueMs <= time.nowMs) {
      arrived.push(sent.shift()!.arrive);
      to.process.deliver(() => arrived.shift()?.(), from.node.id);
    }
    if (sent.length > 0) time.at(sent[0]!.dueMs, () => this.#pass(connection, direction));
  }

  #break(connection: Connection): void {
    if (!this.#connections.delete(connection)) return;
    const { sim } = this.#cluster;
    const { outbound, inbound, observerSide, memberSide } = connection;
    if (observerSide.owner !== null && memberSide.owner !== null) {
      sim.count("linesBroken");
      sim.trace.detail(outbound.from.node.name, () => `loses its replication stream to ${outbound.to.node.name}`);
    }
    for (const [{ to, arrived }, line] of [
      [outbound, memberSide],
      [inbound, observerSide],
    ] as const) {
      if (this.#rng.oneIn(4)) continue;
      to.process.after(this.#rng.between(0, this.#rng.pick([0, 0, sim.config.electionMs])), () => {
        const { owner } = line;
        arrived.length = 0;
        line.close();
        owner?.closed("the connection has broken");
      });
    }
  }

  #fetch(
    observer: End,
    urls: readonly string[],
    leastIndex: number,
    done: (outcome: FetchedDatabase | Error) => void,
  ): () => void {
    const { sim } = this.#cluster;
    const network = this.#network;
    const { node, process } = observer;
    let isOver = false;
    const end = (outcomeOf: () => FetchedDatabase | Error): void =>
      process.deliver(() => {
        if (isOver) return;
        isOver = true;
        limit.cancel();
        const outcome = outcomeOf();
        sim.trace.line(node.name, () =>
          outcome instanceof Error
            ? `gets no database: ${outcome.message}`
            : `has fetched the database at ${outcome.metadata.index}`,
        );
        done(outcome);
      });
    const fail = (why: string): void => end(() => new Error(why));
    const limit = process.after(FETCH_MS, () => fail("the request timed out"));
    const donor = this.#listenerAt(observer, urls);
    const broken = (): void => fail("the connection has broken");
    if (donor === null) {
      fail("connection refused");
      return () => {};
    }
    sim.trace.line(node.name, () => `asks ${donor.node.name} for its database`);
    const { disk } = donor.node;
    const checkpoint = leastIndex === 1 && disk.exists(CHECKPOINT_PATH) ? disk.contents(CHECKPOINT_PATH) : undefined;
    const ask = (): void =>
      donor.node.requests!.database({ memberId: NO_NODE, leastIndex, form: network.snapshotForm() }, (outcome) => {
        if (outcome.kind !== "given")
          return network.carryResponse(donor.node.id, node.id, () => fail(outcome.kind), broken);
        const snapshot = outcome.snapshot!;
        donor.process.after(snapshot.sizeBytes / SNAPSHOT_BYTES_PER_MS, () => {
          // Read the snapshot file as late as possible, to detect a sending member that deletes the file too early.
          const bytes = donor.node.disk.contents(snapshot.path);
          snapshot.release();
          const save = (): FetchedDatabase | Error => {
            const path = `${SNAPSHOT_DIRECTORY}/tmp1-${++this.#fetchCount}`;
            if (!writeDurably(node.disk, path, bytes)) return new Error("its disk fails");
            sim.count("databasesFetched");
            if (checkpoint !== undefined) sim.count("checkpointsFetched");
            this.#cluster.trigger(node, "snapshot arrives");
            return { path, metadata: snapshot.message.snapshot!.metadata, checkpoint };
          };
          if (this.#rng.oneIn(network.conditions.snapshotBrokenOneIn)) broken();
          else network.carryResponse(donor.node.id, node.id, () => end(save), broken);
        });
      });
    network.carryRequest(node.id, donor.node.id, () => donor.process.deliver(ask), broken);
    return () => fail("the transfer was aborted");
  }
}
