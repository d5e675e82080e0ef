/**
 * A gRPC client that sends and receives raw bytes, so that both servers get identical requests, including malformed
 * ones. Streams buffer the messages they receive.
 */
import type { ClientCall, Metadata, RpcClient, RpcError } from "@quorate/rpc";
import { Calls } from "../harness/rpc.ts";

/** The result of one call. */
export interface CallResult {
  /** gRPC's number, 0 for OK. */
  readonly code: number;
  readonly message: string;
  /** The response messages: one for a successful unary call, all of them for a stream. */
  readonly messages: readonly Uint8Array[];
  /** The HTTP status and headers of a JSON response, which are compared too. */
  readonly http?: string;
}

const DEADLINE_MS = 20_000;
const now = (): number => performance.now();

export class Connection {
  readonly #client: RpcClient;

  /** `endpoint` as host:port. */
  constructor(endpoint: string) {
    const [host, port] = endpoint.split(":");
    this.#client = new Calls(Number(port), host).client;
  }

  unary(path: string, message: Uint8Array, metadata: Metadata = []): Promise<CallResult> {
    return new Promise((resolve) => {
      this.#client.unary(path, message, { metadata, deadlineMs: now() + DEADLINE_MS }, (error, response) => {
        resolve(ending(error, response === null ? [] : [response]));
      });
    });
  }

  /** Sends one request and collects all responses until the stream closes. */
  async serverStream(path: string, message: Uint8Array, metadata: Metadata = []): Promise<CallResult> {
    const stream = this.stream(path, undefined, metadata);
    stream.send(message);
    stream.halfClose();
    return stream.ended;
  }

  /** Opens a stream. Messages go to `take` if given, and otherwise to the stream's `messages`. */
  stream(path: string, take?: (message: Uint8Array) => void, metadata: Metadata = []): Stream {
    return new RpcStream(this.#client, path, metadata, take);
  }

  close(): void {
    this.#client.close();
  }
}

export abstract class Stream {
  /** Everything received so far that was not taken. */
  readonly messages: Uint8Array[] = [];
  readonly ended: Promise<CallResult>;
  readonly #take: ((message: Uint8Array) => void) | undefined;
  readonly #resolve: (ending: CallResult) => void;
  #isOpen = true;
  #wake: () => void = () => {};

  constructor(take?: (message: Uint8Array) => void) {
    const { promise, resolve } = Promise.withResolvers<CallResult>();
    this.ended = promise;
    this.#resolve = resolve;
    this.#take = take;
  }

  abstract send(message: Uint8Array): void;
  abstract halfClose(): void;
  abstract cancel(): void;

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Subclasses call this for each received message. */
  protected received(message: Uint8Array): void {
    if (this.#take === undefined) this.messages.push(message);
    else this.#take(message);
    this.#wake();
  }

  protected end(code: number, message: string): void {
    this.#isOpen = false;
    this.#resolve({ code, message, messages: this.messages });
    this.#wake();
  }

  /**
   * Waits until `reached` is true, rechecking after each message. Returns false if the stream closes or `timeoutMs`
   * elapses first.
   */
  async until(reached: () => boolean, timeoutMs: number): Promise<boolean> {
    const deadline = now() + timeoutMs;
    while (!reached()) {
      const leftMs = deadline - now();
      if (leftMs <= 0 || !this.#isOpen) return false;
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, leftMs);
      this.#wake = resolve;
      await promise;
      clearTimeout(timer);
    }
    return true;
  }
}

class RpcStream extends Stream {
  readonly #call: ClientCall;

  constructor(client: RpcClient, path: string, metadata: Metadata, take?: (message: Uint8Array) => void) {
    super(take);
    this.#call = client.stream(
      path,
      { metadata },
      {
        message: (_call, buffer, start, end) => this.received(Buffer.from(buffer.subarray(start, end))),
        ended: (_call, error) => this.end(error?.code ?? 0, error?.message ?? ""),
      },
    );
  }

  send(message: Uint8Array): void {
    this.#call.send(message, 0, message.length);
  }

  halfClose(): void {
    this.#call.halfClose();
  }

  cancel(): void {
    this.#call.cancel();
  }
}

function ending(error: RpcError | null, messages: readonly Uint8Array[]): CallResult {
  return { code: error?.code ?? 0, message: error?.message ?? "", messages };
}
