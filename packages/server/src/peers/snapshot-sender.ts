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

import { CHECKSUM_TRAILER, sendFile } from "@quorate/host/peers/file-transfer";
import { HttpClient, specOf } from "@quorate/host/peers/http-client";
import { OUTGOING_SNAPSHOTS, SNAPSHOT_RESPONSE_TIMEOUT_MS } from "@quorate/host/peers/limits";
import { FILES_FORMAT, ROUTES } from "@quorate/host/peers/routes";
import { requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { OutgoingSnapshot } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import { type Timer, throwIfBroken } from "@quorate/platform";
import type { Message, NodeId } from "@quorate/raft";
import { encodeFrame } from "./message-frames.ts";
import { whenPosted } from "./pipeline.ts";
import type { PeerLink } from "./transport-deps.ts";

export class SnapshotSender {
  /** Each peer's slot, held from the request for the snapshot file until the transfer finishes. */
  readonly #slots = new Map<NodeId, AbortController>();

  async send(message: Message, link: PeerLink): Promise<void> {
    const { id: to, deps, series } = link;
    const { events, log } = deps;
    const fields = { "remote-peer-id": idText(to) };
    if (this.#slots.has(to)) return log.debug("snapshot is already being sent", fields);
    const slot = new AbortController();
    const ended = (isSent: boolean): void => {
      if (this.#slots.get(to) === slot) this.#slots.delete(to);
      series.snapshots[isSent ? "successes" : "failures"].add();
      events.snapshotEnded(to, isSent ? "finished" : "failed");
    };
    if (this.#slots.size >= OUTGOING_SNAPSHOTS) {
      log.warn("too many snapshots are being sent", fields);
      return ended(false);
    }
    this.#slots.set(to, slot);
    const form = await formFor(link);
    const opened = (error: Error | null, snapshot: OutgoingSnapshot | null): void => {
      if (slot.signal.aborted) return snapshot?.release();
      if (snapshot !== null) return transfer(snapshot, form, link, slot.signal, ended);
      log.warn("failed to open a database snapshot to send", { ...fields, error });
      ended(false);
    };
    if (!slot.signal.aborted) events.openSnapshot(message, opened, form);
  }

  /** Cancels the transfer to a removed member, or all transfers if `id` is null. */
  cancel(id: NodeId | null): void {
    for (const [each, slot] of [...this.#slots]) {
      if (id !== null && each !== id) continue;
      this.#slots.delete(each);
      slot.abort();
    }
  }
}

/**
 * Asks the peer whether it accepts snapshots in Quorate's native storage format. Any other response, or a failure,
 * selects etcd's bbolt format.
 */
async function formFor(link: PeerLink): Promise<SnapshotForm> {
  const { dialer, local, timeouts } = link.deps;
  const spec = specOf("filesFormat", timeouts.readMs, { headers: requestHeaders(local) });
  const answer = await new HttpClient(dialer).exchange(link.pick(), spec).catch(throwIfBroken);
  return answer?.status === 200 && answer.body.toString() === FILES_FORMAT ? "files" : "bbolt";
}

/** Sends the snapshot, releases its file and calls `ended`. If `signal` aborts the transfer, that happens at once. */
function transfer(
  snapshot: OutgoingSnapshot,
  form: SnapshotForm,
  link: PeerLink,
  signal: AbortSignal,
  ended: (isSent: boolean) => void,
): void {
  const { message, path: file, sizeBytes } = snapshot;
  const { clock, dialer, local, log, timeouts, timers } = link.deps;
  const { snapshots, sentBytes } = link.series;
  const index = message.snapshot?.metadata.index ?? 0;
  const fields = { "snapshot-index": index, "remote-peer-id": idText(link.id), bytes: sizeBytes };
  const prefix = encodeFrame(message);
  const startedMs = clock.monotonicMs();
  const url = link.pick();
  snapshots.inFlight.value++;
  log.info("sending database snapshot", { ...fields, form });
  const request = dialer.request(url, {
    method: "POST",
    path: ROUTES[form === "files" ? "filesSnapshot" : "snapshot"].path,
    headers: {
      ...requestHeaders(local),
      "Content-Type": "application/octet-stream",
      "Transfer-Encoding": "chunked",
      Trailer: CHECKSUM_TRAILER,
    },
  });
  let isFinished = false;
  let responseTimer: Timer | null = null;
  const finish = (problem: string | null): void => {
    if (isFinished) return;
    isFinished = true;
    snapshots.inFlight.value--;
    responseTimer?.cancel();
    request.destroy();
    snapshot.release();
    if (problem === null) {
      snapshots.seconds.observe((clock.monotonicMs() - startedMs) / 1000);
      sentBytes.add(prefix.length + sizeBytes);
      link.activate();
      log.info("sent database snapshot", fields);
    } else {
      log.warn("failed to send database snapshot", { ...fields, error: problem });
      link.postFailed(url, "post sendMsgSnap", problem);
    }
    ended(problem === null);
  };
  const awaitResponse = (): void => {
    if (!isFinished) responseTimer = timers.after(SNAPSHOT_RESPONSE_TIMEOUT_MS, () => finish("i/o timeout"));
  };
  signal.addEventListener("abort", () => finish("stopped"));
  whenPosted(request, link, finish);
  const outgoing = { file, sizeBytes, prefix, timers, stallMs: 6 * timeouts.writeMs };
  sendFile(request, outgoing).then(awaitResponse, (error: Error) => finish(error.message));
}
