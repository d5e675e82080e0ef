/**
 * Downloads another member's database, and the saved copy of its in-memory key index. Used to repair a corrupt
 * database, and by observers. database-transfer.ts describes the protocol.
 */
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { headerOf, type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import { parseUrls, type ServiceUrl } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { decodeSnapshot, type SnapshotMetadata } from "@quorate/raft";
import { allocatableBytes } from "../system/memory-gauge.ts";
import { IncomingBody } from "./file-transfer.ts";
import { type HttpClient, readResponse, specOf, textOf } from "./http-client.ts";
import {
  CHECKPOINT_BYTES,
  CHECKPOINT_IDLE_TIMEOUT_MS,
  CHECKPOINT_MEMORY_FACTOR,
  SNAPSHOT_RESPONSE_TIMEOUT_MS,
} from "./limits.ts";
import { FILES_FORMAT } from "./routes.ts";

export interface DatabaseRequest {
  readonly urls: readonly string[];
  readonly local: LocalIdentity;
  /** The database must have applied at least this Raft log index. */
  readonly leastIndex: number;
  /** Where to write the database. The file must not exist yet. */
  readonly path: string;
  readonly signal?: AbortSignal;
}

/** The metadata that the donor (the sending member) reports about its database file. */
export interface SavedDatabase {
  readonly index: number;
  readonly metadata: SnapshotMetadata;
}

/** The idle timeout while a database file is being downloaded. */
const DATABASE_IDLE_TIMEOUT_MS = 30_000;

export function databaseHeaders(local: LocalIdentity, leastIndex: number): OutgoingHttpHeaders {
  return { ...requestHeaders(local), "X-Quorate-Least-Index": leastIndex, "X-Quorate-Format": FILES_FORMAT };
}

/**
 * Tries the URLs in order, and writes the database to `path` without an fsync. If all URLs fail, rejects with the last
 * error and leaves no file.
 */
export async function fetchDatabase(http: HttpClient, request: DatabaseRequest): Promise<SavedDatabase> {
  const { urls, local, leastIndex, path, signal } = request;
  const headers = databaseHeaders(local, leastIndex);
  // The timeout is long because the sending member writes the whole database file before it responds.
  const spec = specOf("database", SNAPSHOT_RESPONSE_TIMEOUT_MS, { method: "POST", headers, signal });
  const save = async (response: IncomingMessage): Promise<SavedDatabase> => {
    if (response.statusCode !== 200) throw new Error(textOf((await readResponse(response)).body));
    const index = headerOf(response.headers, "x-quorate-index");
    const snapshot = headerOf(response.headers, "x-quorate-snapshot");
    if (!/^\d{1,15}$/.test(index) || snapshot === "") throw new Error("the response is not a database");
    const body = new IncomingBody(response, http.timers, DATABASE_IDLE_TIMEOUT_MS);
    await body.saveTo(path, "required").finally(() => body.done());
    const { metadata } = decodeSnapshot(Buffer.from(snapshot, "base64"));
    return { index: Number(index), metadata };
  };
  let problem: unknown;
  for (const url of parseUrls(urls.join(","))) {
    try {
      return await http.download(url, spec, save);
    } catch (error) {
      throwIfBroken(error);
      problem = error;
      await process.getBuiltinModule("node:fs/promises").rm(path, { force: true });
    }
  }
  throw problem;
}

/**
 * Downloads the key index checkpoint (a saved copy of the in-memory key index) of the member at `url`. Resolves with
 * null if the member has none, memory is short, the transfer stalls, or `signal` aborts it.
 */
export function fetchCheckpoint(
  http: HttpClient,
  url: ServiceUrl,
  local: LocalIdentity,
  signal: AbortSignal,
): Promise<Uint8Array | null> {
  const spec = specOf("checkpoint", CHECKPOINT_IDLE_TIMEOUT_MS, { headers: requestHeaders(local), signal });
  const read = async (response: IncomingMessage): Promise<Uint8Array | null> => {
    const sizeBytes = Number(response.headers["content-length"]);
    if (response.statusCode !== 200 || !(sizeBytes <= CHECKPOINT_BYTES)) return null;
    if (CHECKPOINT_MEMORY_FACTOR * sizeBytes > allocatableBytes()) return null;

    const checkpoint = Buffer.allocUnsafeSlow(sizeBytes);
    const body = new IncomingBody(response, http.timers, CHECKPOINT_IDLE_TIMEOUT_MS);
    let at = 0;
    try {
      for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) at += chunk.copy(checkpoint, at);
    } finally {
      body.done();
    }
    return at === sizeBytes ? checkpoint : null;
  };
  return http.download(url, spec, read).catch((error: unknown) => {
    throwIfBroken(error);
    return null;
  });
}
