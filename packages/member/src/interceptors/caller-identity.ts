/**
 * Keeps the caller's identity with the call. The gate (interceptors/auth-interceptor.ts) finds it out before a method sees the call; services and
 * proposals ask here for it. While auth is off no caller has an identity.
 */
import { ADDRESS_BYTES_MAX } from "@quorate/api";
import type { Identity } from "@quorate/auth";
import { plainAddress } from "@quorate/platform";
import type { ServerCall, ServerPeer } from "@quorate/rpc";

/** A user's identity; "nobody" for an anonymous caller; "stranger" for one whose token is invalid or has expired. */
export type Caller = Identity | "nobody" | "stranger";

export function rememberCaller(call: ServerCall, caller: Caller): void {
  call.state = caller;
}

/**
 * The caller's identity, or null for an anonymous caller. Unary calls with an invalid token never get here; streams check
 * {@link hasInvalidToken} themselves.
 */
export function callerOf(call: Pick<ServerCall, "state">): Identity | null {
  const { state } = call;
  return typeof state === "object" ? (state as Identity | null) : null;
}

/** The name of the user who calls; null if it is not known. */
export function userOf(call: Pick<ServerCall, "state">): string | null {
  return callerOf(call)?.user ?? null;
}

/** Whose places a call takes where they are limited: its user's, or without users its connection's. */
export function clientOf(call: ServerCall): unknown {
  return userOf(call) ?? call.connection;
}

/** Where a client is: its IP address without the port, or "local" for a Unix socket. */
export interface ClientAddress {
  readonly text: string;
  readonly bytes: Uint8Array;
}

/** It belongs to the process, as sockets do: it only remembers what each has said. */
const ADDRESSES: WeakMap<ServerPeer, ClientAddress> = new WeakMap();

/** The same object for all calls of a connection. Hot. */
export function addressOf({ connection }: Pick<ServerCall, "connection">): ClientAddress {
  let address = ADDRESSES.get(connection);
  if (address === undefined) {
    const { remoteAddress = "local" } = connection.socket as { remoteAddress?: string };
    const text = plainAddress(remoteAddress).slice(0, ADDRESS_BYTES_MAX);
    address = { text, bytes: new TextEncoder().encode(text) };
    ADDRESSES.set(connection, address);
  }
  return address;
}

/** True if the caller's token is invalid. */
export function hasInvalidToken(call: ServerCall): boolean {
  return call.state === "stranger";
}
