/**
 * The HTTP handler of the S3 client, which aborts a request only when it stalls. The SDK's own timeouts cannot detect a
 * stall: one limits the entire request, and the other is the socket timeout, which over TLS sees no progress until a
 * whole part has been written.
 */

import http from "node:http";
import https from "node:https";
import { Readable } from "node:stream";
import { ioTimeout, type Timer, type Timers } from "@quorate/platform";
import { NodeHttpHandler } from "@smithy/node-http-handler";
import { BucketError, connectionFailure, StalledError } from "./s3-errors.ts";

type Request = Parameters<NodeHttpHandler["handle"]>[0];
type Options = Parameters<NodeHttpHandler["handle"]>[1];
type Handled = Awaited<ReturnType<NodeHttpHandler["handle"]>>;

export interface Timeouts {
  /** A request has stalled if the server neither accepts nor sends a byte for this long. */
  readonly stallMs: number;
  /**
   * The slowest expected upload rate. Written bytes may sit in kernel and proxy buffers, which hold megabytes and show
   * no progress. The time to drain those buffers at this rate is added to `stallMs`.
   */
  readonly slowestBytesPerSecond: number;
  /**
   * Replaces `stallMs` while the server completes a multipart upload. Some servers copy the entire object then, and
   * send nothing meanwhile.
   */
  readonly completionMs: number;
  readonly timers: Timers;
  /** Aborts every request of the client. */
  readonly signal?: AbortSignal | undefined;
}

const SLICE_BYTES = 64 * 1024;
/** An upper bound on the bytes that all buffers between client and server are expected to hold. */
const BUFFERED_BYTES_MAX = 8 * 1024 * 1024;
/** The size limit for all responses other than objects. One page of a listing is below 1 MiB. */
const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024;

export class BucketRequests extends NodeHttpHandler {
  /** Called whenever bytes of an object have been sent or received. */
  onProgress: () => void = () => {};
  readonly #timeouts: Timeouts;

  /** `ca` holds the trusted CA certificates as PEM, and replaces Node's built-in list. */
  constructor(ca: Buffer | undefined, timeouts: Timeouts) {
    // Copy the global agents' options, which include the proxy if Node is configured to use one.
    super({
      httpAgent: new http.Agent((http.globalAgent as https.Agent).options),
      httpsAgent: new https.Agent({ ...https.globalAgent.options, ca }),
    });
    this.#timeouts = timeouts;
  }

  /**
   * Called by the SDK for each attempt of a request. If the request fails, or reading the response body fails, the
   * Error names the server.
   */
  override async handle(request: Request, options: Options = {}): Promise<Handled> {
    const signals = [options.abortSignal as AbortSignal | undefined, this.#timeouts.signal];
    const { stallMs, completionMs } = this.#timeouts;
    const isCompletion = request.method === "POST" && request.query.uploadId !== undefined;
    const watch = new StallWatch(`${request.protocol}//${request.headers.host}`, this.#timeouts.timers);
    const idleTimeoutMs = isCompletion ? completionMs : stallMs;
    const sent =
      request.body instanceof Uint8Array ? Readable.from(this.#slices(request.body, watch, idleTimeoutMs)) : null;
    watch.allow(idleTimeoutMs);
    try {
      for (const signal of signals) watch.follow(signal);
      const outgoing = { ...request, body: sent ?? request.body } as Request;
      const { response } = await super.handle(outgoing, { abortSignal: watch.signal });
      sent?.destroy();
      if (request.query["x-id"] === "GetObject" && response.statusCode < 300) {
        watch.pause();
        const body = Readable.from(this.#received(response.body, watch, idleTimeoutMs), { objectMode: false });
        response.body = body.once("close", () => watch.end());
        return { response };
      }
      // After MinIO has rejected a conditional write, it may respond to the connection's next request with an empty
      // 200, without executing that request.
      if (request.method === "PUT" && response.statusCode >= 400)
        (response.body.req as http.ClientRequest).shouldKeepAlive = false;
      const document = await documentOf(this.#received(response.body, watch, idleTimeoutMs));
      // Trim, because the SDK detects an error in a 200 response only if the body ends exactly with </Error>.
      response.body = Readable.from([Buffer.from(document.trim())]);
      watch.end();
      return { response };
    } catch (error) {
      watch.end();
      throw watch.explain(error as Error);
    }
  }

  *#slices(bytes: Uint8Array, watch: StallWatch, idleTimeoutMs: number): Generator<Uint8Array> {
    for (let offset = 0; offset < bytes.length; offset += SLICE_BYTES) {
      const slice = bytes.subarray(offset, offset + SLICE_BYTES);
      const bufferedBytes = Math.min(offset + slice.length, BUFFERED_BYTES_MAX);
      watch.allow(idleTimeoutMs + (1000 * bufferedBytes) / this.#timeouts.slowestBytesPerSecond);
      this.onProgress();
      yield slice;
    }
  }

  /** Yields the response body. Time that the consumer spends, for example on a slow disk, does not count as a stall. */
  async *#received(body: Readable, watch: StallWatch, idleTimeoutMs: number): AsyncGenerator<Buffer> {
    try {
      watch.allow(idleTimeoutMs);
      for await (const chunk of body) {
        watch.pause();
        this.onProgress();
        yield chunk;
        watch.allow(idleTimeoutMs);
      }
    } catch (error) {
      throw watch.explain(error as Error);
    }
  }
}

async function documentOf(body: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of body) {
    sizeBytes += chunk.length;
    if (sizeBytes > DOCUMENT_BYTES_MAX) throw new BucketError("the server's response is too long to be an S3 response");
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** The stall timer of one request. */
class StallWatch {
  readonly #origin: string;
  readonly #abort = new AbortController();
  readonly #timers: Timers;
  #timer: Timer | undefined;
  #stall: StalledError | null = null;

  constructor(origin: string, timers: Timers) {
    this.#timers = timers;
    this.#origin = origin;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Restarts the stall timer: the request is aborted unless this method or {@link pause} is called within `ms`. */
  allow(ms: number): void {
    this.pause();
    if (this.signal.aborted) return;
    this.#timer = ioTimeout(this.#timers, ms, () => {
      this.#stall = new StalledError(`${this.#origin}: no answer for ${Math.round(ms / 1000)} s`);
      this.#abort.abort();
    });
  }

  /** Ends the request when `signal` aborts. Throws if it already has. */
  follow(signal: AbortSignal | undefined): void {
    if (signal === undefined) return;
    signal.throwIfAborted();

    const end = (): void => this.end();
    signal.addEventListener("abort", end);
    this.signal.addEventListener("abort", () => signal.removeEventListener("abort", end));
  }

  pause(): void {
    this.#timer?.cancel();
  }

  /**
   * Stops the timer, and closes the connection if the request is unfinished, for example because the server rejected it
   * before reading its body.
   */
  end(): void {
    this.pause();
    this.#abort.abort();
  }

  explain(error: Error): Error {
    return this.#stall ?? (error instanceof BucketError ? error : connectionFailure(this.#origin, error));
  }
}
