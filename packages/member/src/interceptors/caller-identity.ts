/**
 * Stores the caller's identity on the call. The auth interceptor (interceptors/auth-interceptor.ts) sets it before the
 * method runs; services and proposals read it from here. While auth is off, no caller has an identity.
 */
import { ADDRESS_BYTES_MAX } from "@quorate/api";
import type { Identity } from "@quorate/auth";
import { holderName, plainAddress } from "@quorate/platform";
import type { ServerCall, ServerPeer } from "@quorate/rpc";

/**
 * A user's identity; "nobody" for an anonymous caller; "stranger" for a caller whose token is invalid or has expired.
 */
export type Caller = Identity | "nobody" | "stranger";

export function rememberCaller(call: ServerCall, caller: Caller): void {
  call.state = caller;
}

/**
 * Returns the caller's identity, or null for an anonymous caller. Unary calls with an invalid token are rejected
 * earlier; streams must check {@link hasInvalidToken} themselves.
 */
export function callerOf(call: Pick<ServerCall, "state">): Identity | null {
  const { state } = call;
  return typeof state === "object" ? (state as Identity | null) : null;
}

/** Returns the name of the calling user, or null if it is unknown. */
export function userOf(call: Pick<ServerCall, "state">): string | null {
  return callerOf(call)?.user ?? null;
}

/** Returns the key to which per-client limits apply: the call's user, or its connection if there is no user. */
export function clientOf(call: ServerCall): unknown {
  return userOf(call) ?? call.connection;
}

/** Returns the name under which the call's client holds leases and watchers. */
export function holderOf(call: ServerCall): string {
  return holderName({ user: userOf(call) ?? "", address: addressOf(call).text });
}

/** A client's IP address without the port, or "local" for a Unix socket. */
export interface ClientAddress {
  readonly text: string;
  readonly bytes: Uint8Array;
}

/**
 * Caches each connection's address. Module-level state is safe here, because sockets belong to the process, and the
 * cache holds only data derived from the sockets.
 */
const ADDRESSES: WeakMap<ServerPeer, ClientAddress> = new WeakMap();

/** Returns the client's address, as the same object for all calls of a connection. Hot path. */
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
