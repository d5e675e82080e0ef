/**
 * Allocates free ports for local clusters and tests. A port must stay free until its server binds it, and while that
 * server restarts. So the ports are below the kernel's ephemeral range, where outgoing connections cannot take them. A
 * process never gets the same port twice.
 *
 * Several clusters and test files start concurrently in separate processes. Ports are therefore allocated in blocks: a
 * process owns a block by listening on its first port, until the process exits.
 */
import { createServer, type Server } from "node:net";

const FIRST = 12_000;
/**
 * The end of the port range to allocate from. Linux's default ephemeral range (ip_local_port_range) begins at 32768.
 */
const END = 32_000;
const BLOCK_PORTS = 50;
const BLOCK_COUNT = (END - FIRST) / BLOCK_PORTS;

/** Yields the free ports of one block after another. Yields null each time it has tried all blocks in vain. */
async function* freePorts(): AsyncGenerator<number | null, never> {
  // The first block is random, so that processes that start together seldom collide.
  for (let block = Math.floor(Math.random() * BLOCK_COUNT), failures = 0; ; block++) {
    const first = FIRST + (block % BLOCK_COUNT) * BLOCK_PORTS;
    const holder = await listenOn(first);
    if (typeof holder === "string") {
      if (++failures % BLOCK_COUNT === 0) yield null;
      continue;
    }
    failures = 0;
    holder.unref();
    for (let port = first + 1; port < first + BLOCK_PORTS; port++) if ((await portProblem(port)) === null) yield port;
  }
}

/** A generator queues concurrent callers, so each gets a port of its own. */
const allocator = freePorts();

/** Resolves with a free port on 127.0.0.1. */
export async function freePort(): Promise<number> {
  const { value } = await allocator.next();
  if (value !== null) return value;
  throw new Error(`other processes hold all ports from ${FIRST} to ${END}`);
}

/**
 * Resolves with the error code if `port` on 127.0.0.1 cannot be bound ("EADDRINUSE", "EACCES", ...), or with null if it
 * can.
 */
export async function portProblem(port: number): Promise<string | null> {
  const listening = await listenOn(port);
  if (typeof listening === "string") return listening;
  await new Promise((resolve) => listening.close(resolve));
  return null;
}

/** Resolves with the listening server, or with the error code if the port cannot be bound. */
function listenOn(port: number): Promise<Server | string> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", ({ code, message }: NodeJS.ErrnoException) => resolve(code ?? message));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });
}
