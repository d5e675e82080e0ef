/** A TCP proxy that adds a fixed latency in both directions. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/**
 * Starts a proxy for `port` and returns the proxy's port. It does not keep the process alive, and closes a connection
 * when either side does.
 */
export async function distantPort(port: number, roundTripMs: number): Promise<number> {
  const proxy = createServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: "127.0.0.1", noDelay: true });
    forward(near, far, roundTripMs / 2);
    forward(far, near, roundTripMs / 2);
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  return (proxy.address() as AddressInfo).port;
}

/**
 * Forwards data after a delay. Timers of equal duration fire in the order in which they were set, so the byte order is
 * preserved.
 */
function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on("data", (chunk) => setTimeout(() => to.write(chunk), delayMs));
  from.on("close", () => setTimeout(() => to.destroy(), delayMs));
  // "close" follows every error.
  from.on("error", () => {});
}
