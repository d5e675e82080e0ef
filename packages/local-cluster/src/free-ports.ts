/**
 * Finds free ports for local clusters and for tests, whose servers start a moment later, or twice at the same address. The
 * ports are below the range that the kernel uses for outgoing connections, so that none of those takes one, and a process
 * never gets the same port twice.
 *
 * Several clusters and test files start at the same time, each from its own process. So ports are handed out from blocks, and a
 * block belongs to the process that listens on its first port, until that process ends.
 */
import { createServer, type Server } from "node:net";

const FIRST = 12_000;
/** Linux's default ip_local_port_range begins at 32768. */
const END = 32_000;
const BLOCK_PORTS = 50;
const BLOCK_COUNT = (END - FIRST) / BLOCK_PORTS;

/** The blocks that this process holds, one after the other. */
class PortAllocator {
  /** The next block to try. The first one is random, so that processes that start together seldom try the same. */
  #block = Math.floor(Math.random() * BLOCK_COUNT);
  /** The ports from `next` up to `end` are left of the block that this process holds. */
  #next = 0;
  #end = 0;
  /** Settles when a new block is found; everybody who asks meanwhile waits for the same one. */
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

/** A port of 127.0.0.1 that nobody listens on. */
export function freePort(): Promise<number> {
  return allocator.take();
}

/** Why `port` of 127.0.0.1 cannot be listened on ("EADDRINUSE", "EACCES", ...); null if it can. */
export async function portProblem(port: number): Promise<string | null> {
  const listening = await listenOn(port);
  if (typeof listening === "string") return listening;
  await new Promise((resolve) => listening.close(resolve));
  return null;
}

/** The problem's code if that is not possible. */
function listenOn(port: number): Promise<Server | string> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", ({ code, message }: NodeJS.ErrnoException) => resolve(code ?? message));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });
}
