/** All clients of one simulation, and the history of their calls and answers. */
import { Calls, type ClientWorld } from "./clients.ts";
import { History } from "./history.ts";
import { KvClient } from "./kv-client.ts";
import type { Scenario } from "./scenario.ts";
import type { SimProcess } from "./sim-process.ts";
import type { Verdict } from "./trace.ts";
import { UpkeepClient } from "./upkeep-client.ts";
import { WatchClient } from "./watch-client.ts";

export class Workload {
  readonly history: History;
  readonly calls: Calls;
  readonly #clients: KvClient[] = [];
  readonly #watchers: WatchClient[] = [];
  readonly #upkeep: UpkeepClient | null;
  readonly #probed: Set<string> = new Set();

  constructor(world: ClientWorld, verdict: Verdict, scenario: Scenario) {
    this.history = new History(verdict);
    this.calls = new Calls(world);
    const { keyCount, valueBytes, thinkMs, compactEveryMs } = scenario;
    for (let i = 0; i < scenario.kvClients; i++) {
      const options = { number: i + 1, keyCount, valueBytes, thinkMs };
      this.#clients.push(new KvClient(world, this.calls, this.history, options));
    }
    for (let i = 0; i < scenario.watchClients; i++) {
      this.#watchers.push(new WatchClient(`w${i + 1}`, world, this.history, verdict, scenario.electionMs * 20));
    }
    const compactable = (): number => Math.min(this.history.floor, ...this.#watchers.map((each) => each.nextRevision));
    this.#upkeep =
      compactEveryMs === null ? null : new UpkeepClient(world, this.calls, { everyMs: compactEveryMs, compactable });
  }

  processEnded(process: SimProcess): void {
    this.calls.processEnded(process);
    for (const watcher of this.#watchers) watcher.processEnded(process);
  }

  slowDown(): void {
    for (const client of this.#clients) client.slowDown();
  }

  /** Begins to note which members take writes. */
  probe(): void {
    for (const client of this.#clients) client.onWrite = (member) => this.#probed.add(member);
  }

  /** Whether the member has taken a write since `probe`. */
  isProbed(member: string): boolean {
    return this.#probed.has(member);
  }

  /** Lets clients make no more calls. */
  stop(): void {
    for (const client of this.#clients) client.stop();
    this.#upkeep?.stop();
  }

  /** Whether no client waits for an answer, and the watchers have seen every revision that any client was told. */
  get isAtRest(): boolean {
    return (
      this.#clients.every((each) => !each.isWaiting) &&
      this.#watchers.every((each) => each.nextRevision > this.history.floor)
    );
  }

  /** Checks the whole history. Throws a Violation. */
  verify(): void {
    this.history.verify();
  }

  counts(): Record<string, number> {
    return {
      ...this.history.counts,
      ...this.#upkeep?.counts,
      reconnects: this.#watchers.reduce((sum, each) => sum + each.counts.reconnects, 0),
    };
  }
}
