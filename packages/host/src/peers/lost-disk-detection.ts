/**
 * Detects that this machine was a cluster member before it lost its disk. Locally that looks like a first start, so
 * with --address the machine would bootstrap a new, empty cluster. But its former peers keep dialing it several times
 * per second.
 */
import { createServer, type Socket } from "node:net";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import type { ServiceUrl } from "@quorate/membership";
import { plainAddress, type Timers } from "@quorate/platform";

/**
 * How long to listen for connections from former peers. This time is long enough for members to redial a peer that had
 * been powered off.
 */
const LISTEN_MS = 2000;
/** The first byte of a TLS handshake, which load balancer probes and port scanners usually do not send. */
const HANDSHAKE = 0x16;

/**
 * Listens at a peer URL for two seconds, to detect former peers that still dial this machine. Resolves with the address
 * of a caller that connects twice, unless it is an observer. Resolves with null if there is no such caller, or if the
 * port cannot be bound. The member's own listener reports a bind error later. `onObserver` takes over the connections
 * of observers, with their first bytes unread; by default they are closed.
 */
export function callerAt(
  { host, port, scheme }: ServiceUrl,
  timers: Timers,
  onObserver: (socket: Socket) => void = (socket) => socket.destroy(),
): Promise<string | null> {
  return new Promise((resolve) => {
    const callers = new Set<string>();
    const server = createServer((socket) => {
      const idleTimer = timers.after(LISTEN_MS, () => socket.destroy());
      socket.on("error", () => {}).on("close", () => idleTimer.cancel());
      socket.once("data", (bytes: Buffer) => {
        const caller = plainAddress(socket.remoteAddress ?? "");
        if (bytes.includes(OBSERVER_MARK)) {
          socket.pause().unshift(bytes);
          return onObserver(socket);
        }
        socket.destroy();
        if (scheme === "https" && bytes[0] !== HANDSHAKE) return;
        if (callers.has(caller)) end(caller);
        callers.add(caller);
      });
    });
    const limit = timers.after(LISTEN_MS, () => end(null));
    const end = (caller: string | null): void => {
      limit.cancel();
      server.close();
      resolve(caller);
    };
    server.on("error", () => end(null)).listen({ host, port });
  });
}
