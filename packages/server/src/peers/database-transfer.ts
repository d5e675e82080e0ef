/**
 * A member whose database is damaged gets a whole one from another member, leader or not (recovery/mending.ts). So does an observer that
 * is too far behind for entries (observer-lines.ts), which asks with the id 0.
 *
 *   GET  /members/database   could you give one?   200; 409: not yet; anything else: no, and the body says why
 *   POST /members/database   the same, and with 200 the file follows, with a trailer X-Quorate-Crc32
 *
 * Both carry the headers of raft's requests and pass the same checks. X-Quorate-Least-Index names the entry that the database must
 * have applied. The file is bbolt, unless X-Quorate-Format names the format of the giver's own files. The answer's
 * X-Quorate-Snapshot has raft's description of it, in base64.
 */

import { createReadStream, createWriteStream } from "node:fs";
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from "node:http";
import { crc32 } from "node:zlib";
import { headerOf, idOf, type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { OutgoingSnapshot, PeerRequests } from "@quorate/member";
import { idText } from "@quorate/membership";
import { decodeSnapshot, encodeSnapshot, NO_NODE, type NodeId, type SnapshotMetadata } from "@quorate/raft";
import { NO_BYTES } from "@quorate/world";
import { text } from "../http/responses.ts";
import { OUTGOING_SNAPSHOTS, SNAPSHOT_CHUNK_BYTES } from "./limits.ts";
import type { PeerSurroundings } from "./peer-surroundings.ts";
import type { PeerCall } from "./router.ts";
import { FILES_FORMAT } from "./routes.ts";
import { CHECKSUM_TRAILER } from "./snapshot-sender.ts";

/** The status of a member that has not applied enough yet. */
export const BEHIND = 409;

export function databaseHeaders(local: LocalIdentity, leastIndex: number): OutgoingHttpHeaders {
  return { ...requestHeaders(local), "X-Quorate-Least-Index": leastIndex, "X-Quorate-Format": FILES_FORMAT };
}

export class DatabaseGiver {
  readonly #around: PeerSurroundings;
  readonly #requests: PeerRequests;
  /** One transfer for each member: a second one ends the first. */
  readonly #responses = new Map<NodeId, ServerResponse>();
  #observerCount = 0;

  constructor(around: PeerSurroundings, requests: PeerRequests) {
    this.#around = around;
    this.#requests = requests;
  }

  answer({ request, response, respond }: PeerCall): void {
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
      if (outcome.kind === "behind") respond(text(BEHIND, "this member has not applied enough entries yet\n"));
      else if (outcome.kind === "failed") respond(text(500, `${outcome.message}\n`));
      else if (outcome.snapshot === null) respond(text(200, ""));
      else if (response.destroyed) outcome.snapshot.release();
      else this.#give(memberId, outcome.snapshot, request, response);
    });
  }

  #give(to: NodeId, snapshot: OutgoingSnapshot, request: IncomingMessage, response: ServerResponse): void {
    const { log, timeouts } = this.#around;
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
    if (to === NO_NODE) log.info("giving the database to an observer", fields);
    else {
      log.info("giving the database to a member whose own is damaged", fields);
      this.#responses.get(to)?.destroy();
      this.#responses.set(to, response);
    }
    request.resume();
    const file = createReadStream(snapshot.path, { highWaterMark: SNAPSHOT_CHUNK_BYTES });
    response.setTimeout(6 * timeouts.writeMs, () => response.destroy());
    response.on("close", () => {
      if (this.#responses.get(to) === response) this.#responses.delete(to);
      file.destroy();
      snapshot.release();
    });
    response.writeHead(200, {
      "content-type": "application/octet-stream",
      "x-quorate-index": index,
      "x-quorate-snapshot": Buffer.from(encodeSnapshot({ data: NO_BYTES, metadata })).toString("base64"),
      trailer: CHECKSUM_TRAILER,
    });
    let checksum = 0;
    file.on("data", (chunk) => {
      checksum = crc32(chunk as Buffer, checksum);
    });
    file.on("error", (error) => {
      log.warn("failed to give the database", { ...fields, error });
      response.destroy();
    });
    file.on("end", () => {
      response.addTrailers({ [CHECKSUM_TRAILER]: checksum.toString(16).padStart(8, "0") });
      response.end();
    });
    file.pipe(response, { end: false });
  }
}

/** What a giver says of its file. */
export interface SavedDatabase {
  readonly index: number;
  /** Null from a release without observers. */
  readonly metadata: SnapshotMetadata | null;
}

/**
 * Writes the file of an answer with status 200 to `path`, not synced, and resolves with what its giver says of it. Rejects if the
 * answer is cut off or damaged, or with the system's error; the caller removes the file then.
 */
export async function saveDatabase(response: IncomingMessage, path: string): Promise<SavedDatabase> {
  const { pipeline } = process.getBuiltinModule("node:stream/promises");
  const index = headerOf(response.headers, "x-quorate-index");
  if (!/^\d{1,15}$/.test(index)) throw new Error("the answer is no database");
  let checksum = 0;
  response.on("data", (chunk: Buffer) => {
    checksum = crc32(chunk, checksum);
  });
  await pipeline(response, createWriteStream(path, { mode: 0o600, highWaterMark: SNAPSHOT_CHUNK_BYTES }));
  const expected = response.trailers[CHECKSUM_TRAILER.toLowerCase()];
  const actual = checksum.toString(16).padStart(8, "0");
  if (expected !== actual) throw new Error(`checksum is ${actual}, sender's is ${expected}`);
  const snapshot = headerOf(response.headers, "x-quorate-snapshot");
  return {
    index: Number(index),
    metadata: snapshot === "" ? null : decodeSnapshot(Buffer.from(snapshot, "base64")).metadata,
  };
}
