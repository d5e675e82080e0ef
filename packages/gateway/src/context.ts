/** The dependencies that the member provides to this package's HTTP handlers. */
import { CONSOLE_PROTOCOL } from "@quorate/api";
import type { Init, MessageType, RpcMethod } from "@quorate/api/messages";
import type { Clock, Random, Timers } from "@quorate/platform";
import {
  type CallFailure,
  type Method,
  ReadScheduler,
  type RpcHooks,
  type ServerCall,
  type ServerPeer,
  type StreamReader,
} from "@quorate/rpc";
import type { BodyMemoryLimiter } from "./body-buffers.ts";

export type { CallFailure, StreamReader };

export interface GatewayContext {
  /** All methods by gRPC path, wrapped in the same interceptors as for gRPC calls. */
  readonly methods: ReadonlyMap<string, Method>;
  /** Calls the same gRPC methods as `methods`, but with decoded messages instead of bytes. */
  readonly services: Services;
  /** The metrics and tracing hooks, shared with gRPC calls. */
  readonly hooks: RpcHooks | null;
  /** The maximum size of a client's message, in bytes of protobuf. */
  readonly maxMessageBytes: number;
  /** The maximum size of a write, in bytes (--max-request-bytes). */
  readonly maxRequestBytes: number;
  /** Limits the memory of partially received request bodies. All front ends of a member share it. */
  readonly bodyMemory: BodyMemoryLimiter;
  /** The memory limit for the JSON API's large responses that clients have not read yet. Default: none. */
  readonly responseMemoryBytes?: number;
  /** The user as whom unauthenticated reads under /kv/ run (--anonymous-reader). Default: none. */
  readonly anonymousReader?: string | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
}

/** The client on whose behalf a call is made: the properties that the authentication and authorization checks need. */
export type CallOrigin = Pick<
  ServerCall,
  "assumedUser" | "audit" | "connection" | "deadlineMs" | "metadata" | "metadataBytes" | "peerCommonName"
> &
  Partial<Pick<ServerCall, "sendHeader">>;

/**
 * Returns the user that the client certificate gives to JSON requests on this connection. It is null unless the
 * connection has negotiated {@link CONSOLE_PROTOCOL}.
 */
export function certificateUserOf(connection: ServerPeer): string | null {
  const { socket } = connection;
  const isConsole = "alpnProtocol" in socket && socket.alpnProtocol === CONSOLE_PROTOCOL;
  return isConsole ? connection.peerCommonName || null : null;
}

/** A handle to a call in progress. */
export interface RunningCall {
  /** Cancels the call. No more callbacks are invoked. */
  abandon(): void;
  /** Stops delivering messages, which applies backpressure to the service. */
  pause(): void;
  unpause(): void;
}

/**
 * Calls the member's services in-process, on behalf of a client. Callbacks always run in a later event-loop turn, never
 * synchronously.
 */
export interface Services {
  unary<Request extends object, Response extends object>(
    origin: CallOrigin,
    method: RpcMethod<Request, Response>,
    request: Init<Request>,
    done: (failure: CallFailure | null, response: Response | null) => void,
  ): RunningCall;
  open<Request extends object>(
    origin: CallOrigin,
    path: string,
    request: MessageType<Request>,
    requests: readonly Init<Request>[],
    reader: StreamReader,
  ): RunningCall;
}

/** The HTTP status for each gRPC status code, as in grpc-gateway. */
const HTTP_STATUS: readonly number[] = [
  200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
];

export function httpStatusOf(code: number): number {
  return HTTP_STATUS[code] ?? 500;
}

/**
 * Creates the scheduler for long responses. All of them share a small time budget in each event-loop turn. Each
 * response is produced in batches of about half a millisecond. Once the budget is used up, further batches wait for a
 * later turn. So 100 clients that list all keys slow each other down, but do not delay other requests.
 */
export function turnsOf({ clock, timers }: Pick<GatewayContext, "clock" | "timers">): ReadScheduler {
  return new ReadScheduler(clock, timers, MS_PER_TURN);
}

const MS_PER_TURN = 2;
