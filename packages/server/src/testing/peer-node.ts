/**
 * A fake member for peer transport tests: a real PeerTransport on a port of 127.0.0.1, with callbacks that record every
 * call. Its sockets are real, and its clock stands still until the test advances it.
 */

import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Dialer } from "@quorate/host/peers/dialer";
import { FeatureNegotiation } from "@quorate/host/peers/feature-negotiation";
import { MachineClock } from "@quorate/host/system/clock";
import type { Credentials } from "@quorate/host/tls/credentials";
import type { Probe, ProbeOutcome, Vitals } from "@quorate/member";
import type { SnapshotForm } from "@quorate/mvcc";
import type { Clock, Log, LogFields, LogLevel, Timers } from "@quorate/platform";
import { ManualTime, until } from "@quorate/platform/testing";
import type { Message, NodeId } from "@quorate/raft";
import { noCredentials } from "../../../host/src/testing/certificates.ts";
import type { OutgoingSnapshot } from "../../../member/src/consensus/peer-network.ts";
import type { PeerRequests } from "../../../member/src/peers/peer-requests.ts";
import { parseUrls } from "../../../membership/src/urls.ts";
import { Listener } from "../http/listener.ts";
import { MetricsRegistry } from "../metrics/exposition.ts";
import { PeerMetrics } from "../metrics/peer-metrics.ts";
import { peerRouter } from "../peers/router.ts";
import { PeerTransport } from "../peers/transport.ts";
import { TlsAcceptor } from "../tls/acceptor.ts";

export const CLUSTER_ID = 0x346a7a4867ccef9en;

export interface PeerNodeOptions {
  readonly id: NodeId;
  readonly port: number;
  readonly clusterId?: bigint;
  readonly serverVersion?: string;
  readonly tls?: Credentials;
  readonly requests?: Partial<PeerRequests>;
  /** The read and write timeouts default to 5 s, as in etcd. */
  readonly readTimeoutMs?: number;
  readonly writeTimeoutMs?: number;
  /** Replaces {@link PeerNode.time}, for a node that talks to other processes. */
  readonly machine?: { readonly clock: Clock; readonly timers: Timers };
  /** Default: false. */
  readonly requiresWitnessSupport?: boolean;
}

export interface LogLine {
  readonly level: LogLevel;
  readonly message: string;
  readonly fields: LogFields;
}

export class PeerNode {
  vitals: Vitals = {
    term: 1,
    lastIndex: 1,
    isServing: true,
    isImpaired: false,
    isWaiting: false,
    isWaitingLong: false,
    isStarved: false,
    isSendingSnapshot: false,
    wantsNewLeader: false,
  };
  readonly vitalsHeard: { id: bigint; vitals: Vitals }[] = [];
  readonly id: NodeId;
  readonly url: string;
  readonly transport: PeerTransport;
  readonly time: ManualTime = new ManualTime();
  readonly directory: string = mkdtempSync(join(tmpdir(), "peer-node-"));
  readonly stepped: Message[] = [];
  readonly greeted: NodeId[] = [];
  readonly unreachable: NodeId[] = [];
  readonly snapshotsEnded: { readonly id: NodeId; readonly status: string }[] = [];
  readonly snapshotsReceived: { readonly message: Message; readonly path: string }[] = [];
  readonly lines: LogLine[] = [];
  readonly removed: Set<NodeId> = new Set();
  readonly needingSnapshot: Set<NodeId> = new Set();
  removals = 0;
  /** The error that `step` throws, or null to accept messages. */
  refusal: Error | null = null;
  /** The error with which a received snapshot is rejected, or null to accept it. */
  snapshotProblem: Error | null = null;
  /** Called when a snapshot has arrived, before the response is sent. */
  onSnapshot: () => void = () => {};
  snapshot: (message: Message, form?: SnapshotForm) => OutgoingSnapshot = () => {
    throw new Error("no snapshot was expected");
  };
  /** The registry of this node's peer metrics. */
  readonly metrics: MetricsRegistry = new MetricsRegistry();
  readonly #listener: Listener;

  /** Probes a peer with {@link vitals}. By default the probe is small, and may use a kept connection. */
  probe(id: bigint, options: Partial<Probe> = {}): Promise<ProbeOutcome> {
    const probe = { vitals: this.vitals, isOnNewConnection: false, isPadded: false, ...options };
    return new Promise((resolve) => this.transport.probe(id, probe, resolve));
  }

  static async start(options: PeerNodeOptions): Promise<PeerNode> {
    const node = new PeerNode(options);
    await node.#listener.listen();
    node.#listener.open({ raw: peerRouter(node.transport.portWith({ ...NO_REQUESTS, ...options.requests })) });
    return node;
  }

  private constructor(options: PeerNodeOptions) {
    const { id, port, tls } = options;
    this.id = id;
    this.url = `${tls === undefined ? "http" : "https"}://127.0.0.1:${port}`;
    mkdirSync(join(this.directory, "snap"));
    const log = this.#log();
    const { clock, timers } = options.machine ?? { clock: this.time, timers: this.time };
    const features = new FeatureNegotiation(() => options.requiresWitnessSupport === true);
    this.transport = new PeerTransport({
      memberId: id,
      clusterId: options.clusterId ?? CLUSTER_ID,
      peerUrls: [this.url],
      serverVersion: options.serverVersion ?? "3.7.1",
      minClusterVersion: "3.0.0",
      owner: {
        step: (message) => {
          if (this.refusal !== null) throw this.refusal;
          this.stepped.push(message);
        },
        receiveSnapshot: (message, path, done) => {
          this.snapshotsReceived.push({ message, path });
          this.onSnapshot();
          done(this.snapshotProblem);
        },
        exchangeVitals: (peer, vitals) => {
          this.vitalsHeard.push({ id: peer, vitals });
          return this.vitals;
        },
        peerGone: () => {},
        peerConnected: (peer) => void this.greeted.push(peer),
        reportUnreachable: (peer) => void this.unreachable.push(peer),
        needsSnapshot: (peer) => this.needingSnapshot.has(peer),
        reportSnapshot: (peer, status) => void this.snapshotsEnded.push({ id: peer, status }),
        openSnapshot: (message, done, form) => done(null, this.snapshot(message, form)),
        isRemoved: (peer) => this.removed.has(peer),
        removedFromCluster: () => {
          this.removals++;
        },
      },
      features,
      clock,
      timers,
      log,
      metrics: new PeerMetrics(this.metrics, id),
      timeouts: { readMs: options.readTimeoutMs ?? 5000, writeMs: options.writeTimeoutMs ?? 5000 },
      dialer: new Dialer(tls ?? noCredentials(), 1000, timers, { features }),
      snapshotDirectory: join(this.directory, "snap"),
    });
    const acceptor =
      tls === undefined
        ? null
        : new TlsAcceptor(tls, {
            endpoint: "peer",
            protocols: ["http/1.1"],
            handshakeMs: 60_000,
            clock: new MachineClock(),
            timers,
            log,
            resolver: { reverse: async () => [], lookup: async () => [] },
          });
    this.#listener = new Listener(parseUrls(this.url), acceptor, log);
  }

  meet(other: { readonly id: NodeId; readonly url: string }): void {
    this.transport.addPeer(other.id, [other.url]);
  }

  send(...messages: readonly Message[]): void {
    for (const message of messages) this.transport.send(message);
    this.transport.flush();
  }

  /** The log lines with this message. */
  logged(message: string): LogLine[] {
    return this.lines.filter((each) => each.message === message);
  }

  /** Resolves when the condition holds. Rejects with the node's log if that does not happen. */
  async until(what: string, condition: () => boolean): Promise<void> {
    await until(what, condition).catch((error: Error) => {
      const lines = this.lines.map((each) => `${each.level} ${each.message} ${JSON.stringify(each.fields, asText)}`);
      throw new Error(`${error.message}; log:\n${lines.join("\n")}`);
    });
  }

  /** The value of a series, written as a scrape shows it; null if there is none. */
  metric(series: string): number | null {
    const lines = this.metrics.render().split("\n");
    const line = lines.find((each) => each.startsWith(`${series} `));
    return line === undefined ? null : Number(line.slice(series.length + 1));
  }

  /** Resolves when both streams of each node are attached at the other. */
  async connected(other: PeerNode): Promise<void> {
    const streams = (node: PeerNode): number => node.logged(ESTABLISHED).length;
    await this.until("four streams here", () => streams(this) >= 4);
    await other.until("four streams there", () => streams(other) >= 4);
  }

  stop(): void {
    this.transport.stop();
    this.#listener.stop();
    this.#listener.destroyAll();
  }

  dispose(): void {
    this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #log(): Log {
    const at =
      (level: LogLevel) =>
      (message: string, fields: LogFields = {}): void =>
        void this.lines.push({ level, message, fields });
    return {
      isEnabled: (level) => level !== "debug",
      debug: () => {},
      info: at("info"),
      warn: at("warn"),
      error: at("error"),
    };
  }
}

export const ESTABLISHED = "established TCP streaming connection with remote peer";

function asText(_name: string, value: unknown): unknown {
  return typeof value === "bigint" ? value.toString() : value instanceof Error ? value.message : value;
}

function unexpected(): never {
  throw new Error("nobody was expected to ask");
}

const NO_REQUESTS: PeerRequests = {
  replicationSender: { canAccept: false, accept: unexpected },
  versionBody: unexpected,
  members: unexpected,
  selfReport: unexpected,
  promote: unexpected,
  hashKv: unexpected,
  leaseKeepAlive: unexpected,
  leaseTimeToLive: unexpected,
  downgradeEnabled: unexpected,
  database: unexpected,
};
