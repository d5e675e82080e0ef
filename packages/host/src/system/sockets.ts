/**
 * TCP keep-alive settings, which close idle connections to hosts that have vanished. After 30 s of silence the kernel
 * sends a probe every 15 s, and closes the connection after nine unanswered probes. etcd uses the same values for
 * inbound and outbound connections.
 */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { plainAddress } from "@quorate/platform";

export const KEEP_ALIVE_MS = 30_000;
const PROBE_INTERVAL_MS = 15_000;
const PROBE_COUNT = 9;

/**
 * Enables TCP keep-alive. Has no effect on a Unix socket. Node before 24.19 ignores the probe interval and count that
 * are passed here, and sends ten probes, a second apart.
 */
export function keepAlive(socket: Socket): void {
  const begin = (): void => void socket.setKeepAlive(true, KEEP_ALIVE_MS, PROBE_INTERVAL_MS, PROBE_COUNT);
  // If keep-alive is set before the socket has connected, libuv uses its own intervals.
  if (socket.connecting) socket.once("connect", begin);
  else begin();
}

/**
 * Returns a socket's remote address for logs and traces: "127.0.0.1:54321" or "[::1]:54321", or "@" for a Unix socket,
 * as in etcd.
 */
export function remoteOf({ socket }: { readonly socket: Duplex }): string {
  const { remoteAddress, remotePort } = socket as Partial<Socket>;
  if (remoteAddress === undefined) return "@";
  const address = plainAddress(remoteAddress);
  return address.includes(":") ? `[${address}]:${remotePort}` : `${address}:${remotePort}`;
}
