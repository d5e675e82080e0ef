/**
 * Hooks for tracing. A program that embeds a server can follow every client's call, and every request between members, from
 * beginning to end, with a slot to keep a span in. Hooks that are not set cost nothing.
 *
 *   client ─▶ rpc ── callStarted, callEnded ───────▶ calls
 *   member ◀▶ peers ── requestStarted, requestEnded ─▶ peers
 *
 * The server uses both itself: calls for its metrics, the log of slow ones and distributed tracing (tracing/), requests between
 * members for the debug log.
 */

import { channel } from "node:diagnostics_channel";
import type { ObservedCall, RpcHooks } from "@quorate/rpc";
import type { PeerHooks } from "../peers/request-hooks.ts";

export interface ServerHooks {
  readonly calls?: RpcHooks;
  readonly peers?: PeerHooks;
  /** Called when nothing has been written for a while: a good moment to release memory. */
  readonly resting?: () => void;
  /** Called every few seconds while a start converts the database of an earlier release or of etcd, with a line for people. */
  readonly converting?: (text: string) => void;
  /** Called now and then while an observer without data waits for its cluster, with a line for people. */
  readonly waiting?: (text: string) => void;
}

/** Hooks that call both: `first`, which must not use the slot, and then `second`. */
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

/** The name of the diagnostics channel that says it. */
export const SERVING = "quorate.serving";

/** Tells whoever has loaded the server when a member in this thread begins to serve clients. */
export function publishServing(): void {
  channel(SERVING).publish(null);
}
