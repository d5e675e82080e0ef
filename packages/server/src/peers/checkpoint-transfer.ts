/**
 * A new observer asks for a member's checkpoint of the key index (member/src/state/index-file.ts) while it fetches that member's
 * database (database-transfer.ts). It then reads only the newer records, as the member itself would at a start (bench/observers.ts, join).
 *
 *   GET /members/key-index   200 and the file as it is; anything else: there is none to be had
 *
 * The request has the headers and checks of raft's. A checkpoint is a cache with checksums of its own, and is judged against the
 * database by whoever reads it, so no failure here is more than a slower start.
 */

import { open } from "node:fs/promises";
import { type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { ServiceUrl } from "@quorate/membership";
import { throwIfBroken } from "@quorate/world";
import { type HttpResponse, text } from "../http/responses.ts";
import type { Dialer } from "./dialer.ts";
import { OUTGOING_SNAPSHOTS, SNAPSHOT_CHUNK_BYTES } from "./limits.ts";
import type { PeerCall } from "./router.ts";
import { ROUTES } from "./routes.ts";

/** The observer keeps it in memory and reads it within one turn. This is enough for some four million short keys. */
const CHECKPOINT_BYTES_MAX = 256 * 1024 * 1024;
const SILENCE_MS = 5000;
const NONE: HttpResponse = text(404, "this member has no checkpoint of its key index to give\n");

export class CheckpointGiver {
  readonly #path: string | null;
  #givingCount = 0;

  /** `path`: where the member keeps its checkpoint; null if it keeps none. */
  constructor(path: string | null) {
    this.#path = path;
  }

  async answer({ response, respond }: PeerCall): Promise<void> {
    const { pipeline } = process.getBuiltinModule("node:stream/promises");
    if (this.#path === null || this.#givingCount >= OUTGOING_SNAPSHOTS) return respond(NONE);
    this.#givingCount++;
    // A newer checkpoint takes the name of this one, and never changes its bytes.
    const file = await open(this.#path).catch(() => null);
    try {
      const sizeBytes = (await file?.stat())?.size ?? 0;
      if (file === null || sizeBytes > CHECKPOINT_BYTES_MAX) return respond(NONE);
      response.setTimeout(SILENCE_MS, () => response.destroy());
      response.writeHead(200, { "content-type": "application/octet-stream", "content-length": sizeBytes });
      await pipeline(file.createReadStream({ highWaterMark: SNAPSHOT_CHUNK_BYTES, autoClose: false }), response);
    } catch (error) {
      throwIfBroken(error);
      response.destroy();
    } finally {
      this.#givingCount--;
      await file?.close().catch(() => {});
    }
  }
}

/** Resolves with the checkpoint of the member at `url`; with null if that gives none, falls silent, or `signal` ends the transfer. */
export function fetchCheckpoint(
  dialer: Pick<Dialer, "request">,
  url: ServiceUrl,
  local: LocalIdentity,
  signal: AbortSignal,
): Promise<Uint8Array | null> {
  return new Promise((resolve) => {
    const request = dialer.request(url, {
      method: "GET",
      path: ROUTES.checkpoint.path,
      headers: requestHeaders(local),
    });
    const end = (checkpoint: Uint8Array | null): void => {
      resolve(checkpoint);
      request.destroy();
    };
    const giveUp = (): void => end(null);
    signal.addEventListener("abort", giveUp);
    request.setTimeout(SILENCE_MS, giveUp).on("error", giveUp);
    request.on("response", (response) => {
      const sizeBytes = Number(response.headers["content-length"]);
      response.on("error", giveUp);
      if (response.statusCode !== 200 || !(sizeBytes <= CHECKPOINT_BYTES_MAX)) return giveUp();
      const checkpoint = Buffer.allocUnsafeSlow(sizeBytes);
      let at = 0;
      response.on("data", (chunk: Buffer) => {
        at += chunk.copy(checkpoint, at);
      });
      response.on("close", () => end(at === sizeBytes ? checkpoint : null));
    });
    request.end();
  });
}
