/** What the faces of this package are given by the member that they serve. */
import type { Init, MessageType } from "@quorate/api/messages";
import type { Clock, Random, Timers } from "@quorate/platform";
import { type Method, ReadingTurns, type RpcHooks, type ServerCall } from "@quorate/rpc";

export interface GatewayContext {
  /** Every method by path, with the checks around it that calls over gRPC pass as well. */
  readonly methods: ReadonlyMap<string, Method>;
  /** Calls the same methods with messages instead of bytes. */
  readonly services: Services;
  /** Counts and traces calls, those over gRPC likewise. */
  readonly hooks: RpcHooks | null;
  /** The largest message that a client may send, in bytes of protobuf. */
  readonly maxMessageBytes: number;
  /** The largest write, in bytes: --max-request-bytes. */
  readonly maxRequestBytes: number;
  /** The user in whose name requests without credentials read below /kv/: --anonymous-reader. Default: nobody. */
  readonly anonymousReader?: string | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
}

/** In whose name a call is made: what the checks ask about its client. */
export type CallOrigin = Pick<
  ServerCall,
  "assumedUser" | "connection" | "deadlineMs" | "metadata" | "metadataBytes" | "peerCommonName"
> &
  Partial<Pick<ServerCall, "sendHeader">>;

/** The status that a call ended with. */
export interface CallFailure {
  readonly code: number;
  readonly message: string;
}

/** A call that goes on. */
export interface RunningCall {
  /** Gives the call up. Nothing is called back any more. */
  abandon(): void;
  /** Keeps messages back, so that the service slows down. */
  pause(): void;
  unpause(): void;
}

/** Gets what a stream answers. */
export interface StreamReader {
  /** The service sends no more while this many bytes wait to be received. Default: as many as for a client's connection. */
  readonly highWaterBytes?: number;
  /** The stream fails when the member has lost the leader for a while. Default: it goes on, and may go silent. */
  readonly requiresLeader?: boolean;
  /**
   * The stream fails when its client may no longer see what it asks for. A failure, for whatever reason, then comes at once, also
   * while the call is paused: messages that have not been received are dropped. Default: false.
   */
  readonly requiresRights?: boolean;
  /** A whole message, which may be kept. */
  received(message: Buffer): void;
  /** Called last, with null if the stream ended without an error. */
  ended(failure: CallFailure | null): void;
}

export interface UnaryMethod<Request extends object, Response extends object> {
  readonly path: string;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
}

/** Calls services inside the member, in a client's name. Answers come in a later turn, never within the call. */
export interface Services {
  unary<Request extends object, Response extends object>(
    origin: CallOrigin,
    method: UnaryMethod<Request, Response>,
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

/** The HTTP status for each gRPC status, as grpc-gateway has it. */
const HTTP_STATUS: readonly number[] = [
  200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
];

export function httpStatusOf(code: number): number {
  return HTTP_STATUS[code] ?? 500;
}

/**
 * Shares a little of each turn of the event loop among all answers that are long. Each is made in portions that take about half a
 * millisecond, and a portion that finds no time waits for a later turn. So a hundred clients that list everything get their
 * answers more slowly, and nobody else does.
 */
export function turnsOf({ clock, timers }: Pick<GatewayContext, "clock" | "timers">): ReadingTurns {
  return new ReadingTurns(clock, timers, MS_PER_TURN);
}

const MS_PER_TURN = 2;
