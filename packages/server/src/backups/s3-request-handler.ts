/**
 * Carries the requests of the S3 client, and gives one up only when it stalls. The SDK's own timeouts cannot tell that: one limits the
 * whole request, and the other is the socket's, which over TLS sees nothing of a part's progress until all of it is written.
 */
import http from "node:http";
import https from "node:https";
import { Readable } from "node:stream";
import { NodeHttpHandler } from "@smithy/node-http-handler";
import { BucketError, connectionFailure, StalledError } from "./s3-errors.ts";

type Request = Parameters<NodeHttpHandler["handle"]>[0];
type Options = Parameters<NodeHttpHandler["handle"]>[1];
type Handled = Awaited<ReturnType<NodeHttpHandler["handle"]>>;

export interface Timeouts {
  /** A server that neither takes nor sends a byte for so long has stalled. */
  readonly stallMs: number;
  /**
   * Bytes that were written may wait in the buffers of the kernel and of proxies, which hold megabytes and do not show their progress.
   * They get the time that they need at this rate, on top of `stallMs`.
   */
  readonly slowestBytesPerSecond: number;
  /** Instead of `stallMs`, while the server joins the parts of an upload. Some copy the whole object, and say nothing meanwhile. */
  readonly completionMs: number;
}

const SLICE_BYTES = 64 * 1024;
/** More than all buffers on the way are expected to hold. */
const BUFFERED_BYTES_MAX = 8 * 1024 * 1024;
/** For every response but an object. A page of a listing has less than 1 MiB. */
const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024;

export class BucketRequests extends NodeHttpHandler {
  /** Called whenever bytes of an object have been sent or received. */
  onProgress: () => void = () => {};
  readonly #timeouts: Timeouts;

  /** `ca`: PEM, trusted instead of Node's own list. */
  constructor(ca: Buffer | undefined, timeouts: Timeouts) {
    // The options of the global agents have the proxy, if Node was told to use one.
    super({
      httpAgent: new http.Agent((http.globalAgent as https.Agent).options),
      httpsAgent: new https.Agent({ ...https.globalAgent.options, ca }),
    });
    this.#timeouts = timeouts;
  }

  /** Called by the SDK for each attempt at a request. Rejects with an Error that names the server, and so does reading the body. */
  override async handle(request: Request, options: Options = {}): Promise<Handled> {
    const abortSignal = options.abortSignal as AbortSignal | undefined;
    const { stallMs, completionMs } = this.#timeouts;
    const isCompletion = request.method === "POST" && request.query.uploadId !== undefined;
    const watch = new StallWatch(`${request.protocol}//${request.headers.host}`);
    const idleTimeoutMs = isCompletion ? completionMs : stallMs;
    const sent =
      request.body instanceof Uint8Array ? Readable.from(this.#slices(request.body, watch, idleTimeoutMs)) : null;
    watch.allow(idleTimeoutMs);
    abortSignal?.addEventListener("abort", () => watch.end(), { signal: watch.signal });
    try {
      abortSignal?.throwIfAborted();
      const outgoing = { ...request, body: sent ?? request.body } as Request;
      const { response } = await super.handle(outgoing, { abortSignal: watch.signal });
      sent?.destroy();
      if (request.query["x-id"] === "GetObject" && response.statusCode < 300) {
        watch.pause();
        const body = Readable.from(this.#received(response.body, watch, idleTimeoutMs), { objectMode: false });
        response.body = body.once("close", () => watch.end());
        return { response };
      }
      const document = await documentOf(this.#received(response.body, watch, idleTimeoutMs));
      // The SDK finds an error inside a 200 only if the very last bytes are </Error>.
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

  /** The time in which the reader is busy, as with a slow disk, does not count as a stall. */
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

/** The timer of one request. */
class StallWatch {
  readonly #origin: string;
  readonly #abort = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #stall: StalledError | null = null;

  constructor(origin: string) {
    this.#origin = origin;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Aborts the request unless this or {@link pause} is called again within `ms`. */
  allow(ms: number): void {
    this.pause();
    if (this.signal.aborted) return;
    this.#timer = setTimeout(() => {
      this.#stall = new StalledError(`${this.#origin}: no answer for ${Math.round(ms / 1000)} s`);
      this.#abort.abort();
    }, ms);
  }

  pause(): void {
    clearTimeout(this.#timer);
  }

  /** Closes the connection if the request is unfinished, as when the server has refused it before taking its body. */
  end(): void {
    this.pause();
    this.#abort.abort();
  }

  explain(error: Error): Error {
    return this.#stall ?? (error instanceof BucketError ? error : connectionFailure(this.#origin, error));
  }
}
