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

/** Allocates ports from the blocks that this process owns, and claims a new block when one is used up. */
class PortAllocator {
  /**
   * The next block of ports to try. The first block is random, so that processes that start together seldom collide.
   */
  #block = Math.floor(Math.random() * BLOCK_COUNT);
  /** The unused ports of the current block range from `#next` up to, but not including, `#end`. */
  #next = 0;
  #end = 0;
  /** Settles when a new block of ports has been claimed. Concurrent callers all wait for this promise. */
  #taking: Promise<void> | null = null;

  async take(): Promise<number> {
    for (let tried = 0; tried < END - FIRST; tried++) {
      while (this.#next === this.#end) {
        this.#taking ??= this.#takeBlock().finally(() => {
          this.#taking = null;
        });
        await this.#taking;
      }
      const port = this.#next++;
      if ((await portProblem(port)) === null) return port;
    }
    throw new Error(`no free port from ${FIRST} to ${END}`);
  }

  async #takeBlock(): Promise<void> {
    for (let tried = 0; tried < BLOCK_COUNT; tried++) {
      const first = FIRST + this.#block * BLOCK_PORTS;
      this.#block = (this.#block + 1) % BLOCK_COUNT;
      const holder = await listenOn(first);
      if (typeof holder === "string") continue;
      holder.unref();
      this.#next = first + 1;
      this.#end = first + BLOCK_PORTS;
      return;
    }
    throw new Error(`other processes hold all ports from ${FIRST} to ${END}`);
  }
}

const allocator = new PortAllocator();

/** Resolves with a free port on 127.0.0.1. */
export function freePort(): Promise<number> {
  return allocator.take();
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
