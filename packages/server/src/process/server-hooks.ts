/**
 * Hooks for tracing. A program that embeds the server can observe the start and end of every client call and peer
 * request, and has a slot in which to store a span. Unset hooks cost nothing.
 *
 *   client ─▶ rpc ── callStarted, callEnded ───────▶ calls
 *   member ◀▶ peers ── requestStarted, requestEnded ─▶ peers
 *
 * The server also uses these hooks: call hooks for metrics, slow request logging and distributed tracing (tracing/),
 * and peer hooks for debug logging.
 */

import { channel } from "node:diagnostics_channel";
import type { ObservedCall, RpcHooks } from "@quorate/rpc";
import type { PeerHooks } from "../peers/request-hooks.ts";

export interface ServerHooks {
  readonly calls?: RpcHooks;
  readonly peers?: PeerHooks;
  /** Called when the member has had no writes for a while, which is a good moment to release memory. */
  readonly resting?: () => void;
  /**
   * Called with a progress message every few seconds while startup converts a database from an earlier release or from
   * etcd.
   */
  readonly converting?: (text: string) => void;
  /** Called periodically with a status message while the member or observer waits for its cluster. */
  readonly waiting?: (text: string) => void;
}

/**
 * Returns RPC hooks that call `first` and then `second`. `first` must not use the call's slot for hook state, which is
 * left to `second`.
 */
export function combineHooks(first: RpcHooks, second: RpcHooks | undefined): RpcHooks {
  if (second === undefined) return first;
  return {
    callStarted(call: ObservedCall) {
      first.callStarted?.(call);
      second.callStarted?.(call);
    },
    callEnded(call: ObservedCall, code: number, message: string) {
      first.callEnded?.(call, code, message);
      second.callEnded?.(call, code, message);
    },
    messageReceived(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number) {
      first.messageReceived?.(path, bytes, call, buffer, start);
      second.messageReceived?.(path, bytes, call, buffer, start);
    },
    messageSent(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start?: number) {
      first.messageSent?.(path, bytes, call, buffer, start);
      second.messageSent?.(path, bytes, call, buffer, start);
    },
    connectionClosed(reason: string, protocol: "http1" | "http2") {
      first.connectionClosed?.(reason, protocol);
      second.connectionClosed?.(reason, protocol);
    },
  };
}

/** The name of the Node diagnostics channel on which {@link publishServing} publishes. */
export const SERVING = "quorate.serving";

/** Notifies the code that loaded the server that a member in this thread has started serving clients. */
export function publishServing(): void {
  channel(SERVING).publish(null);
}
