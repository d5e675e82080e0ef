/**
 * Remembers which clients were told to go away while the server sheds load (`RpcServerOptions.isShedding`). Only their
 * addresses are kept waiting, so that health probes and operators on other machines can connect.
 */
import type { Duplex } from "node:stream";

/** Clients at further addresses may reconnect at once. */
const ADDRESSES_MAX = 100_000;

/** The clients of a Unix socket have no address, and count as one. */
type ClientSocket = Duplex & { readonly remoteAddress?: string | undefined };

export class LoadShedding {
  readonly #isShedding: () => boolean;
  readonly #addresses = new Set<string | undefined>();

  constructor(isShedding: () => boolean) {
    this.#isShedding = isShedding;
  }

  /** Call when a connection is being drained. */
  drained(socket: ClientSocket): void {
    if (this.#isShedding() && this.#addresses.size < ADDRESSES_MAX) this.#addresses.add(socket.remoteAddress);
  }

  /** True if the client should not get the server's SETTINGS yet. */
  keepsWaiting(socket: ClientSocket): boolean {
    if (this.#addresses.size === 0) return false;
    if (this.#isShedding()) return this.#addresses.has(socket.remoteAddress);

    this.#addresses.clear();
    return false;
  }
}
