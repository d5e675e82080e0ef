/**
 * Receives snapshots from the leader as the body of POST /raft/snapshot (see snapshot-sender.ts for the format):
 *
 *   message ──▶ checks ──▶ file tmpN, chunk by chunk ──▶ checksum ──▶ <index>.snap.db ──▶ member
 *
 * Invariant: there is at most one transfer per index, and INCOMING_SNAPSHOTS in total.
 *
 * Guarantees, which peers/transport.test.ts checks:
 * - a file with the final name is complete; a failed transfer or a rejected snapshot leaves no file;
 * - a stalled transfer is aborted.
 *
 * The file is not fsynced, and most of it never reaches the disk: the member builds a database from it, fsyncs that,
 * and removes the file (member/src/snapshots/snapshot-installation.ts). A file left by a crash is removed at the next
 * start.
 */
import type { IncomingMessage } from "node:http";
import { type HttpResponse, text } from "@quorate/host/http/responses";
import { BrokenBody, IncomingBody } from "@quorate/host/peers/file-transfer";
import { INCOMING_SNAPSHOTS, SNAPSHOT_ENVELOPE_BYTES } from "@quorate/host/peers/limits";
import { idText } from "@quorate/membership";
import { assert, throwIfBroken } from "@quorate/platform";
import { MalformedMessage, type Message, MessageType, messageSizeBytes, messageTypeName, NO_NODE } from "@quorate/raft";
import { UNKNOWN_SNAPSHOT_SENDER } from "../metrics/peer-metrics.ts";
import { MessageDecoder } from "./message-frames.ts";
import { FrameTooLarge } from "./receive-buffer.ts";
import { responseFor, type TransportDeps } from "./transport-deps.ts";

export class SnapshotReceiver {
  readonly #deps: TransportDeps;
  /** The Raft log indexes of the snapshots that are being received or installed. */
  readonly #indexes = new Set<number>();
  #count = 0;
  #files = 0;

  constructor(deps: TransportDeps) {
    this.#deps = deps;
  }

  /**
   * Receives one snapshot, and resolves with the response to send. The request body may not have been fully read by
   * then.
   */
  async receive(request: IncomingMessage): Promise<HttpResponse> {
    const { metrics, timers, timeouts } = this.#deps;
    if (this.#count >= INCOMING_SNAPSHOTS) {
      metrics.snapshotsFrom(UNKNOWN_SNAPSHOT_SENDER).failures.add();
      return text(503, "too many snapshots are being received\n");
    }
    this.#count++;
    const body = new IncomingBody(request, timers, timeouts.readMs);
    try {
      return await this.#receive(body, request.socket.remoteAddress);
    } finally {
      body.done();
      this.#count--;
    }
  }

  async #receive(body: IncomingBody, address: string | undefined): Promise<HttpResponse> {
    const { clock, metrics } = this.#deps;
    const startedMs = clock.monotonicMs();
    const decoder = new MessageDecoder(SNAPSHOT_ENVELOPE_BYTES);
    let message: Message;
    try {
      message = await envelopeOf(body, decoder);
    } catch (error) {
      if (!isBadInput(error)) throw error;
      this.#warn("failed to decode Raft message", null, error.message);
      metrics.receiveFailures(address).add();
      metrics.snapshotsFrom(idText(NO_NODE)).failures.add();
      return text(400, `failed to decode raft message (${error.message})\n`);
    }
    metrics.receivedBytes(message.from).add(messageSizeBytes(message));
    const series = metrics.snapshotsFrom(idText(message.from));
    series.inFlight.value++;
    const answer = await this.#receiveFile(message, body, decoder);
    series.inFlight.value--;
    series[answer.status === 204 ? "successes" : "failures"].add();
    if (answer.status === 204) series.seconds.observe((clock.monotonicMs() - startedMs) / 1000);
    return answer;
  }

  async #receiveFile(message: Message, body: IncomingBody, decoder: MessageDecoder): Promise<HttpResponse> {
    const { clock, events, local, log, metrics } = this.#deps;
    const startedMs = clock.monotonicMs();
    const { snapshot } = message;
    if (message.type !== MessageType.Snap || snapshot === null || snapshot.metadata.index === 0) {
      this.#warn("unexpected Raft message type", message, messageTypeName(message.type));
      return text(400, "wrong raft message type\n");
    }
    const ids = { "local-member-id": idText(local.memberId), "remote-snapshot-sender-id": idText(message.from) };
    if (events.isRemoved(message.from)) {
      log.warn("rejected Raft message from removed member", ids);
      return responseFor("removed sender");
    }
    if (message.to !== local.memberId) {
      const error = "cannot process message to mismatch member";
      log.warn("failed to process Raft message", { ...ids, error });
      return text(500, `failed to process raft message (${error})\n`);
    }
    const { index } = snapshot.metadata;
    const notSaved = (problem: string): HttpResponse => {
      this.#warn("failed to save incoming database snapshot", message, problem);
      return text(500, `failed to save KV snapshot (${problem})\n`);
    };
    if (this.#indexes.has(index)) return notSaved("it is already being received");
    this.#indexes.add(index);
    assert(this.#indexes.size <= INCOMING_SNAPSHOTS, "the number of incoming snapshots is limited");
    try {
      const fields = { "remote-snapshot-sender-id": idText(message.from), "incoming-snapshot-index": index };
      log.info("receiving database snapshot", fields);
      let saved: { path: string; sizeBytes: number };
      try {
        saved = await this.#save(body, decoder.takeRest(), index);
      } catch (error) {
        throwIfBroken(error);
        if (!(error instanceof Error)) throw error;
        return notSaved(error.message);
      }
      metrics.receivedBytes(message.from).add(saved.sizeBytes);
      const sizeFields = { ...fields, "incoming-snapshot-size-bytes": saved.sizeBytes };
      log.info("received and saved database snapshot", sizeFields);
      const savedMs = clock.monotonicMs();
      const problem = await new Promise<Error | null>((resolve) =>
        events.receiveSnapshot(message, saved.path, resolve),
      );
      if (problem === null) {
        const endedMs = clock.monotonicMs();
        metrics.databaseMadeSeconds.observe((endedMs - savedMs) / 1000);
        metrics.databaseReceivedSeconds.observe((endedMs - startedMs) / 1000);
        return responseFor("stepped");
      }
      // This member stopped during the transfer and never took ownership of the snapshot file, so remove the file.
      await process.getBuiltinModule("node:fs/promises").rm(saved.path, { force: true });
      this.#warn("failed to process Raft message", message, problem.message);
      return text(500, `failed to process raft message (${problem.message})\n`);
    } finally {
      this.#indexes.delete(index);
    }
  }

  #warn(stream: string, message: Message | null, error: string): void {
    this.#deps.log.warn(stream, {
      "local-member-id": idText(this.#deps.local.memberId),
      "remote-snapshot-sender-id": idText(message?.from ?? NO_NODE),
      ...(message === null ? {} : { "incoming-snapshot-index": message.snapshot?.metadata.index ?? 0 }),
      error,
    });
  }

  async #save(
    body: IncomingBody,
    first: readonly Buffer[],
    index: number,
  ): Promise<{ readonly path: string; readonly sizeBytes: number }> {
    // A static import of this module would load node:readline at every startup.
    const { rename, rm } = process.getBuiltinModule("node:fs/promises");
    const { snapshotDirectory: directory } = this.#deps;
    const temporary = `${directory}/tmp${process.pid}-${this.#files++}`;
    try {
      // The checksum is optional, because etcd sends none.
      const sizeBytes = await body.saveTo(temporary, "optional", first);
      const path = `${directory}/${index.toString(16).padStart(16, "0")}.snap.db`;
      await rename(temporary, path);
      return { path, sizeBytes };
    } catch (error) {
      await rm(temporary, { force: true });
      throw error;
    }
  }
}

async function envelopeOf(body: IncomingBody, decoder: MessageDecoder): Promise<Message> {
  for (;;) {
    const chunk = await body.next();
    // These error texts match Go's.
    if (chunk === null) throw new BrokenBody(decoder.isEmpty ? "EOF" : "unexpected EOF");
    decoder.push(chunk);
    const message = decoder.next();
    if (message !== null) return message;
  }
}

function isBadInput(error: unknown): error is Error {
  return error instanceof BrokenBody || error instanceof FrameTooLarge || error instanceof MalformedMessage;
}
