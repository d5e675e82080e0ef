/** Simulates a hundred visitors who load the shop's page from each server in turn, and check that both halves match. */
import { setTimeout as sleep } from "node:timers/promises";

const NAMES: readonly string[] = Array.from({ length: 100 }, (_, i) => `user-${i + 1}`);
const PAUSE_MS = 400;

type Page = "old" | "new" | "mixed" | "missing";

export class Visitors {
  /** The number of pages loaded. */
  pageCount = 0;
  /** The number of pages that were half old and half new. */
  mixedCount = 0;
  readonly #servers: readonly string[];
  readonly #signal: AbortSignal;
  #roundCount = 0;
  #newCount = 0;

  /** `signal` stops the visits. */
  constructor(servers: readonly string[], signal: AbortSignal) {
    this.#servers = servers;
    this.#signal = signal;
  }

  /** Resolves with the number of visitors who see the new shop, once it has changed and is stable across servers. */
  async untilChanged(): Promise<number> {
    for (let last: number | null = null; ; await sleep(PAUSE_MS, undefined, { signal: this.#signal })) {
      const newCount = await this.visit();
      if (newCount !== null && newCount === last && newCount !== this.#newCount) {
        this.#newCount = newCount;
        return newCount;
      }
      last = newCount;
    }
  }

  /**
   * Loads the page once for each visitor. Resolves with the number who saw the new shop, or null if a request failed.
   */
  async visit(): Promise<number | null> {
    const servers = this.#servers;
    const round = this.#roundCount++;
    const urls = NAMES.map((name, i) => `${servers[(i + round) % servers.length]}/?user=${name}`);
    const pages = await Promise.all(urls.map(load));
    const count = (kind: Page): number => pages.filter((page) => page === kind).length;
    this.pageCount += pages.length - count("missing");
    this.mixedCount += count("mixed");
    return count("missing") > 0 ? null : count("new");
  }
}

async function load(url: string): Promise<Page> {
  try {
    const response = await fetch(url);
    const html = await response.text();
    if (!response.ok) return "missing";
    const [isOld, isNew] = [html.includes("old shop"), html.includes("new shop")];
    return isOld && isNew ? "mixed" : isNew ? "new" : "old";
  } catch {
    return "missing";
  }
}
