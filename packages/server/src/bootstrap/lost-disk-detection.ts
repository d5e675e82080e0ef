/**
 * A machine that has lost its disk has nothing to tell it so, and with --address it would begin a new, empty cluster. But the others
 * still know it, and call it several times a second.
 */
import { createServer } from "node:net";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import type { ServiceUrl } from "@quorate/membership";
import { plainAddress, type Timers } from "@quorate/platform";

/** A call to a machine that was switched off is repeated within this time. */
const LISTEN_MS = 2000;
/** The first byte of TLS, which probes of load balancers and scanners mostly do not send. */
const HANDSHAKE = 0x16;

/**
 * Listens at a peer URL for two seconds, and resolves with the address of one who calls twice there in that time and is no observer, or with
 * null. Null as well if the port cannot be had, which the member's own listener will tell.
 */
export function callerAt({ host, port, scheme }: ServiceUrl, timers: Timers): Promise<string | null> {
  return new Promise((resolve) => {
    const callers = new Set<string>();
    const server = createServer((socket) => {
      const idleTimer = timers.after(LISTEN_MS, () => socket.destroy());
      socket.on("error", () => {}).on("close", () => idleTimer.cancel());
      socket.once("data", (bytes: Buffer) => {
        const caller = plainAddress(socket.remoteAddress ?? "");
        socket.destroy();
        if (scheme === "https" && bytes[0] !== HANDSHAKE) return;
        if (bytes.includes(OBSERVER_MARK)) return;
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
