/**
 * A member whose database is damaged gets a whole one from another member, leader or not (recovery/database-repair.ts). So does an observer that
 * is too far behind for entries (observer-streams.ts), which asks with the id 0.
 *
 *   GET  /members/database   could you give one?   200; 409: not yet; anything else: no, and the body says why
 *   POST /members/database   the same, and with 200 the file follows, with a trailer X-Quorate-Crc32
 *
 * Both carry the headers of raft's requests and pass the same checks. X-Quorate-Least-Index names the entry that the database must
 * have applied. The file is bbolt, unless X-Quorate-Format names the format of the giver's own files. The answer's
 * X-Quorate-Snapshot has raft's description of it, in base64.
 *
 * A new observer also asks for the member's checkpoint of the key index (member/src/state-machine/index-checkpoint.ts). It then reads only the newer
 * records, as the member itself would at a start. A checkpoint is a cache with checksums of its own, and its reader checks it against the
 * database, so no failure of this request is more than a slower start.
 *
 *   GET  /members/key-index  200 and the file as it is; anything else: there is none to be had
 */
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import type { OutgoingSnapshot, PeerRequests } from "@quorate/member";
import { idText } from "@quorate/membership";
import { NO_BYTES, throwIfBroken } from "@quorate/platform";
import { encodeSnapshot, NO_NODE, type NodeId } from "@quorate/raft";
import { type HttpResponse, text } from "../http/responses.ts";
import { CHECKSUM_TRAILER, sendFile } from "./file-transfer.ts";
import { CHECKPOINT_BYTES, CHECKPOINT_IDLE_TIMEOUT_MS, OUTGOING_SNAPSHOTS, SNAPSHOT_CHUNK_BYTES } from "./limits.ts";
import type { PeerCall } from "./router.ts";
import { FILES_FORMAT } from "./routes.ts";
import type { TransportDeps } from "./transport-deps.ts";

/** The status of a member that has not applied enough yet. */
export const STATUS_LAGGING = 409;
const NO_CHECKPOINT: HttpResponse = text(404, "this member has no checkpoint of its key index\n");

export class DatabaseDonor {
  readonly #deps: TransportDeps;
  readonly #requests: PeerRequests;
  /** One transfer for each member: a second one ends the first. */
  readonly #responses = new Map<NodeId, ServerResponse>();
  readonly #checkpointPath: string | null;
  #observerCount = 0;
  #checkpointCount = 0;

  /** `checkpointPath`: where the member keeps its checkpoint; null if it keeps none. */
  constructor(deps: TransportDeps, requests: PeerRequests, checkpointPath: string | null) {
    this.#checkpointPath = checkpointPath;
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
    // The id is only what the caller claims.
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
    const file = createReadStream(snapshot.path, { highWaterMark: SNAPSHOT_CHUNK_BYTES });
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
    sendFile(response, { file, sizeBytes: snapshot.sizeBytes, timers, stallMs: 6 * timeouts.writeMs }).catch(
      (error: unknown) => {
        log.warn("failed to send the database", { ...fields, error });
        response.destroy();
      },
    );
  }

  async handleCheckpoint({ response, respond }: PeerCall): Promise<void> {
    if (this.#checkpointPath === null || this.#checkpointCount >= OUTGOING_SNAPSHOTS) return respond(NO_CHECKPOINT);
    this.#checkpointCount++;
    // A newer checkpoint takes the name of this one, and never changes its bytes.
    const handle = await open(this.#checkpointPath).catch(() => null);
    try {
      const sizeBytes = (await handle?.stat())?.size ?? 0;
      if (handle === null || sizeBytes > CHECKPOINT_BYTES) return respond(NO_CHECKPOINT);
      response.writeHead(200, { "content-type": "application/octet-stream", "content-length": sizeBytes });
      const file = handle.createReadStream({ highWaterMark: SNAPSHOT_CHUNK_BYTES, autoClose: false });
      await sendFile(response, { file, sizeBytes, timers: this.#deps.timers, stallMs: CHECKPOINT_IDLE_TIMEOUT_MS });
    } catch (error) {
      throwIfBroken(error);
      response.destroy();
    } finally {
      this.#checkpointCount--;
      await handle?.close().catch(() => {});
    }
  }
}
