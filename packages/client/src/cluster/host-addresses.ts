/**
 * Resolves host names, and remembers the answers, so that a client can fail over while DNS is silent (as in RFC 8767).
 * DNS often fails together with a member, for example if both ran on one machine, and a lease does not outlast a
 * resolver's timeouts.
 *
 * An answer always wins over what is remembered, including the answer that the name does not exist.
 */
import type { Timer, Timers } from "@quorate/platform";

/** How long a lookup is waited for if there are earlier addresses. A later answer serves the next attempt. */
const ANSWER_WAIT_MS = 100;
/** A command or a short program has ended before the first refresh, so that no lookup delays its exit. */
const FIRST_REFRESH_MS = 1_000;
const REFRESH_MS = 60_000;

export interface Addresses {
  readonly ips: readonly string[];
  /** True if DNS has not confirmed them. They may belong to other servers by now. */
  readonly areRemembered: boolean;
}

export class HostAddresses {
  readonly #lookup: (host: string) => Promise<readonly string[]>;
  readonly #timers: Timers;
  readonly #remembered: Map<string, readonly string[]> = new Map();
  /** One lookup serves all callers, because each holds a thread of Node's pool until the resolver gives up. */
  readonly #running: Map<string, Promise<readonly string[]>> = new Map();
  #kept: Set<string> = new Set();
  #refresh: Timer | null = null;

  constructor(lookup: (host: string) => Promise<readonly string[]>, timers: Timers) {
    this.#lookup = lookup;
    this.#timers = timers;
  }

  /** Rejects with the resolver's error if the name does not exist, or has never been resolved. */
  resolve(host: string): Promise<Addresses> {
    const answer = this.#ask(host).then((ips) => ({ ips, areRemembered: false }));
    const earlier = this.#remembered.get(host);
    if (earlier === undefined) return answer;

    const remembered = { ips: earlier, areRemembered: true };
    return new Promise((resolve, reject) => {
      const timer = this.#timers.after(ANSWER_WAIT_MS, () => resolve(remembered));
      void answer
        .then(resolve, (error: unknown) => (isUnknownName(error) ? reject(error) : resolve(remembered)))
        .finally(() => timer.cancel());
    });
  }

  /**
   * Replaces the hosts whose addresses are kept up to date. New names are resolved soon, because a client would
   * otherwise know only the address of the member that it uses.
   */
  keepKnown(hosts: readonly string[]): void {
    const names = new Set(hosts.filter(isName));
    const hasNewName = !names.isSubsetOf(this.#kept);
    for (const name of this.#kept.difference(names)) this.#remembered.delete(name);
    this.#kept = names;

    if (hasNewName) this.#refreshAfter(FIRST_REFRESH_MS);
  }

  stop(): void {
    this.#refresh?.cancel();
  }

  #refreshAfter(delayMs: number): void {
    this.#refresh?.cancel();
    this.#refresh = this.#timers.after(delayMs, () => {
      // A failure matters only once the name is needed, and is reported then.
      for (const name of this.#kept) this.#ask(name).catch(() => {});
      this.#refreshAfter(REFRESH_MS);
    });
  }

  #ask(host: string): Promise<readonly string[]> {
    const running = this.#running.get(host);
    if (running !== undefined) return running;

    const lookup = this.#lookUpAndRemember(host).finally(() => this.#running.delete(host));
    this.#running.set(host, lookup);
    return lookup;
  }

  async #lookUpAndRemember(host: string): Promise<readonly string[]> {
    try {
      const ips = await this.#lookup(host);
      this.#remembered.set(host, ips);
      return ips;
    } catch (error) {
      if (isUnknownName(error)) this.#remembered.delete(host);
      throw error;
    }
  }
}

/** A resolver that gets no answer fails with EAI_AGAIN instead. */
function isUnknownName(error: unknown): boolean {
  return (error as { code?: string }).code === "ENOTFOUND";
}

/** False for an IP address, and for the empty host of a Unix socket. */
function isName(host: string): boolean {
  return !/^[\d.]*$|:/.test(host);
}
