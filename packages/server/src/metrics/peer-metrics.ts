/**
 * Metrics about peer traffic, with etcd's names and labels. The components in peers/ obtain their series here:
 *
 *   of(member) ...................................... bytes sent to a member, its connection state, round-trip times
 *   receivedBytes, receiveFailures, snapshotsFrom ... traffic from any sender, member or not
 *
 * A sender can claim any ID, so each metric has at most SERIES_MAX values of its sender or receiver label. Further
 * senders and receivers are counted under "other".
 */

import type { Counter, Gauge } from "@quorate/member";
import { exponentialBounds, type Histogram, LATENCY_BOUNDS, SNAPSHOT_BOUNDS } from "@quorate/member";
import { idText } from "@quorate/membership";
import { plainAddress } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";
import { type MetricsRegistry, OTHER, onFirstUse } from "./exposition.ts";

/** The series for snapshots sent to, or received from, one member. */
export interface SnapshotSeries {
  readonly successes: Counter;
  readonly failures: Counter;
  readonly inFlight: Gauge;
  readonly seconds: Histogram;
}

/** The series of one peer. */
export interface PeerSeries {
  /** 1 while the peer is reachable, otherwise 0. */
  readonly active: Gauge;
  /** The number of times that the peer went from active to unreachable. */
  readonly disconnections: Counter;
  /** The bytes of frames, messages and snapshots written to the peer, excluding HTTP overhead. */
  readonly sentBytes: Counter;
  readonly sendFailures: Counter;
  readonly roundTripSeconds: Histogram;
  readonly snapshots: SnapshotSeries;
}

/**
 * The value of the sender label for a snapshot whose sender is unknown. That happens if the snapshot is rejected before
 * its Raft message has been read.
 */
export const UNKNOWN_SNAPSHOT_SENDER = "UNKNOWN_SNAPSHOT_SENDER";

const SERIES_MAX = 256;
const ROUND_TRIP_BOUNDS = exponentialBounds(0.0001, 2, 16);

export class PeerMetrics {
  readonly #peers: (label: string) => PeerSeries;
  readonly #receivedBytes: (label: string) => Counter;
  readonly #receiveFailures: (label: string) => Counter;
  readonly #receivedSnapshots: (label: string) => SnapshotSeries;
  /** The time from a snapshot's first received byte until a database has been built from it. */
  readonly databaseReceivedSeconds: Histogram;
  /** The final phase of receiving a snapshot: building and fsyncing the database. */
  readonly databaseMadeSeconds: Histogram;

  constructor(registry: MetricsRegistry, localId: NodeId) {
    this.databaseReceivedSeconds = registry.histogram(
      "etcd_snap_db_save_total_duration_seconds",
      "The total latency distributions of v3 snapshot save",
      SNAPSHOT_BOUNDS,
    );
    this.databaseMadeSeconds = registry.histogram(
      "etcd_snap_db_fsync_duration_seconds",
      "The latency distributions of fsyncing .snap.db file",
      LATENCY_BOUNDS,
    );
    const local = idText(localId);
    const limited = <T>(create: (label: string) => T): typeof create => onFirstUse(create, SERIES_MAX);
    this.#peers = limited((id) => peerSeries(registry, local, id));
    this.#receivedBytes = limited((from) =>
      registry.counter("etcd_network_peer_received_bytes_total", "The total number of bytes received from peers.", {
        From: from,
      }),
    );
    this.#receiveFailures = limited((from) =>
      registry.counter(
        "etcd_network_peer_received_failures_total",
        "The total number of receive failures from peers.",
        { From: from },
      ),
    );
    this.#receivedSnapshots = limited((from) => snapshotSeries(registry, "receive", { From: from }));
  }

  of(id: NodeId): PeerSeries {
    return this.#peers(idText(id));
  }

  /** Returns the counter of bytes received from this member, or from a sender that claims its ID. */
  receivedBytes(from: NodeId): Counter {
    return this.#receivedBytes(idText(from));
  }

  /** Returns the counter of undecodable messages. It is labeled by the sender's address, because the ID is unknown. */
  receiveFailures(address: string | undefined): Counter {
    return this.#receiveFailures(address === undefined ? OTHER : plainAddress(address));
  }

  /** Returns the series for snapshots from a sender. `from` is its ID as text, or UNKNOWN_SNAPSHOT_SENDER. */
  snapshotsFrom(from: string): SnapshotSeries {
    return this.#receivedSnapshots(from);
  }
}

function peerSeries(registry: MetricsRegistry, local: string, id: string): PeerSeries {
  const connection = { Local: local, Remote: id };
  const to = { To: id };
  return {
    active: registry.gauge("etcd_network_active_peers", "The current number of active peer connections.", connection),
    disconnections: registry.counter(
      "etcd_network_disconnected_peers_total",
      "The total number of disconnected peers.",
      connection,
    ),
    sentBytes: registry.counter("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers.", to),
    sendFailures: registry.counter(
      "etcd_network_peer_sent_failures_total",
      "The total number of send failures from peers.",
      to,
    ),
    roundTripSeconds: registry.histogram(
      "etcd_network_peer_round_trip_time_seconds",
      "Round-Trip-Time histogram between peers",
      ROUND_TRIP_BOUNDS,
      to,
    ),
    snapshots: snapshotSeries(registry, "send", to),
  };
}

function snapshotSeries(
  registry: MetricsRegistry,
  direction: "send" | "receive",
  labels: Readonly<Record<string, string>>,
): SnapshotSeries {
  const prefix = `etcd_network_snapshot_${direction}`;
  return {
    successes: registry.counter(`${prefix}_success`, `Total number of successful snapshot ${direction}s`, labels),
    failures: registry.counter(`${prefix}_failures`, `Total number of snapshot ${direction} failures`, labels),
    inFlight: registry.gauge(`${prefix}_inflights_total`, `Total number of inflight snapshot ${direction}s`, labels),
    seconds: registry.histogram(
      `${prefix}_total_duration_seconds`,
      `Total latency distributions of v3 snapshot ${direction}s`,
      SNAPSHOT_BOUNDS,
      labels,
    ),
  };
}
