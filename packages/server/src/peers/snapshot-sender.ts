/**
 * Sends snapshots to members by POST /raft/snapshot. The body is the message followed by the file (file-transfer.ts):
 *
 *   u64be length | MsgSnap | bbolt file … end        trailer X-Quorate-Crc32: checksum of the entire body
 *
 * A member that supports the native storage format is sent those files, packed into one, which saves both sides from
 * rewriting every record. The format is negotiated before each transfer, and the files are posted to a path that names
 * it. If the member has meanwhile been replaced by etcd or another release, it responds with 404 and is sent bbolt next
 * time.
 *
 * There is at most one transfer per member, and OUTGOING_SNAPSHOTS in total. Whatever the outcome, Raft is notified and
 * the file is released exactly once. A MsgSnap for a member with a transfer in progress is dropped; Raft is notified
 * when that transfer finishes.
 */

import type { ClientRequest } from "node:http";
import { headerOf, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { OutgoingSnapshot } from "@quorate/member";
import type { ServiceUrl } from "@quorate/membership";
import { idText } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import { type Timer, throwIfBroken } from "@quorate/platform";
import type { Message, NodeId } from "@quorate/raft";
import type { PeerSeries } from "../metrics/peer-metrics.ts";
import { readSmallBody } from "./dialer.ts";
import { CHECKSUM_TRAILER, sendFile } from "./file-transfer.ts";
import { HttpClient } from "./http-client.ts";
import { OUTGOING_SNAPSHOTS, SNAPSHOT_RESPONSE_TIMEOUT_MS } from "./limits.ts";
import { encodeFrame } from "./message-frames.ts";
import type { Peer } from "./peer.ts";
import { FILES_FORMAT, ROUTES } from "./routes.ts";
import type { TransportDeps } from "./transport-deps.ts";

export class SnapshotSender {
  readonly #deps: TransportDeps;
  readonly #slots = new Map<NodeId, Slot>();

  constructor(deps: TransportDeps) {
    this.#deps = deps;
  }

  send(message: Message, peer: Peer): void {
    const { events, log, metrics } = this.#deps;
    const { to } = message;
    const { failures } = metrics.of(to).snapshots;
    if (this.#slots.has(to)) {
      log.debug("snapshot is being sent already", { "remote-peer-id": idText(to) });
      return;
    }
    if (this.#slots.size >= OUTGOING_SNAPSHOTS) {
      log.warn("too many snapshots are being sent", { "remote-peer-id": idText(to) });
      failures.add();
      events.snapshotEnded(to, "failed");
      return;
    }
    const slot: Slot = { transfer: null };
    this.#slots.set(to, slot);
    const free = (): void => {
      if (this.#slots.get(to) === slot) this.#slots.delete(to);
    };
    const opened = (form: SnapshotForm, error: Error | null, snapshot: OutgoingSnapshot | null): void => {
      if (snapshot === null) {
        failures.add();
        log.warn("failed to open a database snapshot to send", { "remote-peer-id": idText(to), error });
        if (this.#slots.get(to) === slot) events.snapshotEnded(to, "failed");
        free();
      } else if (this.#slots.get(to) === slot) {
        slot.transfer = new Transfer(snapshot, form, peer, this.#deps, free);
      } else {
        snapshot.release();
      }
    };
    void this.#formFor(peer).then((form) => {
      if (this.#slots.get(to) !== slot) return;
      events.openSnapshot(message, form, (error, snapshot) => opened(form, error, snapshot));
    });
  }

  /**
   * Asks the peer whether it accepts snapshots in Quorate's native storage format. Any other response, or a failure,
   * selects etcd's bbolt format.
   */
  async #formFor(peer: Peer): Promise<SnapshotForm> {
    const { dialer, local, timeouts } = this.#deps;
    const headers = requestHeaders(local);
    const spec = { method: "GET", path: ROUTES.filesFormat.path, headers, timeoutMs: timeouts.readMs } as const;
    const answer = await new HttpClient(dialer).exchange(peer.picker.pick(), spec).catch(throwIfBroken);
    return answer?.status === 200 && answer.body.toString() === FILES_FORMAT ? "files" : "bbolt";
  }

  /** Cancels the transfer to a removed member, or all transfers if `id` is null. */
  cancel(id: NodeId | null): void {
    for (const [each, slot] of [...this.#slots]) {
      if (id !== null && each !== id) continue;
      this.#slots.delete(each);
      slot.transfer?.finish("stopped");
    }
  }
}

/** A peer's transfer slot, held from the request for the snapshot file until the transfer finishes. */
interface Slot {
  /** Null while the snapshot file is still being written. */
  transfer: Transfer | null;
}

class Transfer {
  readonly #snapshot: OutgoingSnapshot;
  readonly #peer: Peer;
  readonly #deps: TransportDeps;
  readonly #ended: () => void;
  readonly #series: PeerSeries;
  readonly #envelope: Buffer;
  readonly #startedMs: number;
  readonly #url: ServiceUrl;
  readonly #request: ClientRequest;
  #isFinished = false;
  #responseTimer: Timer | null = null;

  constructor(snapshot: OutgoingSnapshot, form: SnapshotForm, peer: Peer, deps: TransportDeps, ended: () => void) {
    this.#snapshot = snapshot;
    this.#peer = peer;
    this.#deps = deps;
    this.#ended = ended;
    this.#series = deps.metrics.of(snapshot.message.to);
    this.#series.snapshots.inFlight.value++;
    this.#envelope = encodeFrame(snapshot.message);
    this.#startedMs = deps.clock.monotonicMs();
    deps.log.info("sending database snapshot", { ...this.#fields(), form });
    this.#url = peer.picker.pick();
    this.#request = deps.dialer.request(this.#url, {
      method: "POST",
      path: ROUTES[form === "files" ? "filesSnapshot" : "snapshot"].path,
      headers: {
        ...requestHeaders(deps.local),
        "Content-Type": "application/octet-stream",
        "Transfer-Encoding": "chunked",
        Trailer: CHECKSUM_TRAILER,
      },
    });
    this.#request.on("error", (error) => this.finish(error.message));
    this.#request.on("close", () => this.finish("connection closed"));
    this.#request.on("response", (response) => {
      readSmallBody(response, { idleTimeoutMs: deps.timeouts.readMs }, (body) => {
        const clusterId = headerOf(response.headers, "x-etcd-cluster-id");
        const text = body?.toString("utf8").trimEnd() ?? "";
        this.finish(this.#peer.pipeline.problemOf(response.statusCode ?? 0, text, clusterId));
      });
    });
    const { timers, timeouts } = deps;
    const outgoing = {
      file: snapshot.path,
      sizeBytes: snapshot.sizeBytes,
      prefix: this.#envelope,
      timers,
      stallMs: 6 * timeouts.writeMs,
    };
    sendFile(this.#request, outgoing).then(
      () => {
        if (!this.#isFinished)
          this.#responseTimer = timers.after(SNAPSHOT_RESPONSE_TIMEOUT_MS, () => this.finish("i/o timeout"));
      },
      (error: Error) => this.finish(error.message),
    );
  }

  /**
   * Finishes the transfer. `problem` is null if the peer has installed the snapshot, and otherwise describes the error.
   * Only the first call has an effect.
   */
  finish(problem: string | null): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#ended();
    this.#count(problem === null);
    const { log, events } = this.#deps;
    const { to } = this.#snapshot.message;
    this.#responseTimer?.cancel();
    this.#request.destroy();
    this.#snapshot.release();
    if (problem === null) {
      this.#peer.status.activate();
      log.info("sent database snapshot", this.#fields());
      events.snapshotEnded(to, "finished");
    } else {
      log.warn("failed to send database snapshot", { ...this.#fields(), error: problem });
      this.#peer.picker.unreachable(this.#url);
      this.#peer.status.deactivate("post sendMsgSnap", problem);
      events.unreachable(to);
      events.snapshotEnded(to, "failed");
    }
  }

  #count(isSent: boolean): void {
    const { snapshots, sentBytes, sendFailures } = this.#series;
    snapshots.inFlight.value--;
    if (isSent) {
      snapshots.successes.add();
      snapshots.seconds.observe((this.#deps.clock.monotonicMs() - this.#startedMs) / 1000);
      sentBytes.add(this.#envelope.length + this.#snapshot.sizeBytes);
    } else {
      snapshots.failures.add();
      sendFailures.add();
    }
  }

  #fields(): Record<string, unknown> {
    const { message, sizeBytes } = this.#snapshot;
    return {
      "snapshot-index": message.snapshot?.metadata.index ?? 0,
      "remote-peer-id": idText(message.to),
      bytes: sizeBytes,
    };
  }
}
