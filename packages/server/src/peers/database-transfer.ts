/**
 * Serves this member's database to two kinds of callers:
 * - a member whose own database is corrupt (recovery/database-repair.ts);
 * - an observer (with member ID 0) that lags too far to catch up from the Raft log
 *   (observer-streams.ts).
 *
 *   GET  /members/database   is a database available?   200: yes; 409: not yet; anything else: no, with the reason in the body
 *   POST /members/database   the same, and a 200 is followed by the file, with the trailer X-Quorate-Crc32
 *
 * Both requests carry the same headers as Raft requests and pass the same checks. X-Quorate-Least-Index is the minimum
 * applied index of the database. The file is in bbolt format, unless X-Quorate-Format names this member's native
 * storage format. The response header X-Quorate-Snapshot holds the Raft snapshot metadata, in base64.
 *
 * A new observer also downloads the member's key index checkpoint, a saved copy of the in-memory key index
 * (member/src/state-machine/index-checkpoint.ts). With it, the observer has to index only the newer records. A
 * checkpoint is a cache with its own checksums, and its reader validates it against the database. So a failure of this
 * request only slows down the start.
 *
 *   GET  /members/key-index  200 with the unmodified file; anything else: no checkpoint is available
 */
import { open } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { type HttpResponse, text } from "@quorate/host/http/responses";
import { CHECKSUM_TRAILER, sendFile } from "@quorate/host/peers/file-transfer";
import { CHECKPOINT_BYTES, CHECKPOINT_IDLE_TIMEOUT_MS, OUTGOING_SNAPSHOTS } from "@quorate/host/peers/limits";
import { FILES_FORMAT, STATUS_LAGGING } from "@quorate/host/peers/routes";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import type { OutgoingSnapshot, PeerRequests } from "@quorate/member";
import { idText } from "@quorate/membership";
import { NO_BYTES, throwIfBroken } from "@quorate/platform";
import { encodeSnapshot, NO_NODE, type NodeId } from "@quorate/raft";
import type { PeerCall } from "./router.ts";
import type { TransportDeps } from "./transport-deps.ts";

const NO_CHECKPOINT: HttpResponse = text(404, "this member has no checkpoint of its key index\n");

export class DatabaseDonor {
  readonly #deps: TransportDeps;
  readonly #requests: PeerRequests;
  /** The transfer in progress for each member. A second request by the same member aborts the first. */
  readonly #responses = new Map<NodeId, ServerResponse>();
  #observerCount = 0;
  #checkpointCount = 0;

  constructor(deps: TransportDeps, requests: PeerRequests) {
    this.#deps = deps;
    this.#requests = requests;
  }

  handle(call: PeerCall): void {
    const { request, response, respond } = call;
    const { headers, method } = request;
    const memberId = idOf(headerOf(headers, "x-server-from"));
    const least = headerOf(headers, "x-quorate-least-index");
    if (memberId === null || !/^\d{1,15}$/.test(least)) return respond(text(400, "error unmarshalling request\n"));
    const readsFiles = headerOf(headers, "x-quorate-format") === FILES_FORMAT;
    const form = method !== "POST" ? null : readsFiles ? "files" : "bbolt";
    if (memberId === NO_NODE) {
      if (this.#observerCount >= OUTGOING_SNAPSHOTS)
        return respond(text(503, "too many observers fetch the database\n"));
      this.#observerCount++;
      response.on("close", () => this.#observerCount--);
    }
    this.#requests.database({ memberId, leastIndex: Number(least), form }, (outcome) => {
      if (outcome.kind === "behind") respond(text(STATUS_LAGGING, "this member has not applied enough entries yet\n"));
      else if (outcome.kind === "failed") respond(text(500, `${outcome.message}\n`));
      else if (outcome.snapshot === null) respond(text(200, ""));
      else if (response.destroyed) outcome.snapshot.release();
      else this.#sendDatabase(memberId, outcome.snapshot, call);
    });
  }

  #sendDatabase(to: NodeId, snapshot: OutgoingSnapshot, { request, response }: PeerCall): void {
    const { log, timers, timeouts } = this.#deps;
    const { metadata } = snapshot.message.snapshot!;
    const { index } = metadata;
    // The caller's member ID is not authenticated, so its address is logged too.
    const { remoteAddress, remotePort } = request.socket;
    const fields = {
      "remote-peer-id": idText(to),
      "remote-addr": `${remoteAddress}:${remotePort}`,
      "snapshot-index": index,
      bytes: snapshot.sizeBytes,
    };
    if (to === NO_NODE) log.info("sending the database to an observer", fields);
    else {
      log.info("sending the database to a member whose own is corrupt", fields);
      this.#responses.get(to)?.destroy();
      this.#responses.set(to, response);
    }
    request.resume();
    response.on("close", () => {
      if (this.#responses.get(to) === response) this.#responses.delete(to);
      snapshot.release();
    });
    response.writeHead(200, {
      "content-type": "application/octet-stream",
      "x-quorate-index": index,
      "x-quorate-snapshot": Buffer.from(encodeSnapshot({ data: NO_BYTES, metadata })).toString("base64"),
      trailer: CHECKSUM_TRAILER,
    });
    const { path: file, sizeBytes } = snapshot;
    sendFile(response, { file, sizeBytes, timers, stallMs: 6 * timeouts.writeMs }).catch((error: unknown) => {
      log.warn("failed to send the database", { ...fields, error });
      response.destroy();
    });
  }

  async handleCheckpoint({ response, respond }: PeerCall): Promise<void> {
    const { checkpointPath, timers } = this.#deps;
    if (checkpointPath === undefined || this.#checkpointCount >= OUTGOING_SNAPSHOTS) return respond(NO_CHECKPOINT);
    this.#checkpointCount++;
    // The member updates its saved key index by renaming a new file over this one, so the file never changes while it
    // is open here.
    const handle = await open(checkpointPath).catch(() => null);
    try {
      const sizeBytes = (await handle?.stat())?.size ?? 0;
      if (handle === null || sizeBytes > CHECKPOINT_BYTES) return respond(NO_CHECKPOINT);
      response.writeHead(200, { "content-type": "application/octet-stream", "content-length": sizeBytes });
      await sendFile(response, { file: handle, sizeBytes, timers, stallMs: CHECKPOINT_IDLE_TIMEOUT_MS });
    } catch (error) {
      throwIfBroken(error);
      response.destroy();
    } finally {
      this.#checkpointCount--;
      await handle?.close().catch(() => {});
    }
  }
}
