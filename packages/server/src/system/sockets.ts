/**
 * Ends connections to hosts that have vanished, even if nothing is sent for long: after 30 s of silence the system sends a TCP
 * keep-alive probe, then one every 15 s, and ends the connection when nine have had no answer. These are etcd's numbers, for
 * connections that it accepts and for those that it opens.
 */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { plainAddress } from "@quorate/platform";

export const KEEP_ALIVE_MS = 30_000;
const PROBE_INTERVAL_MS = 15_000;
const PROBE_COUNT = 9;

/** Has no effect on a unix socket. Node before 24.19 sends ten probes, a second apart. */
export function keepAlive(socket: Socket): void {
  const begin = (): void => void socket.setKeepAlive(true, KEEP_ALIVE_MS, PROBE_INTERVAL_MS, PROBE_COUNT);
  // If this is set before the connection is there, libuv uses times of its own.
  if (socket.connecting) socket.once("connect", begin);
  else begin();
}

/**
 * The address at the other end of a socket, as logs and traces write it.
 *
 * "127.0.0.1:54321" or "[::1]:54321"; "@" for a unix socket, as in etcd.
 */
export function remoteOf({ socket }: { readonly socket: Duplex }): string {
  const { remoteAddress, remotePort } = socket as Partial<Socket>;
  if (remoteAddress === undefined) return "@";
  const address = plainAddress(remoteAddress);
  return address.includes(":") ? `[${address}]:${remotePort}` : `${address}:${remotePort}`;
}
