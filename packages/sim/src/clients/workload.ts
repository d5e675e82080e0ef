/** The clients that read, write, watch and compact keys, and the history of their calls and answers. */
import type { Actor, Awaited } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { History } from "../oracles/history.ts";
import { KvClient } from "./kv-client.ts";
import { UpkeepClient } from "./upkeep-client.ts";
import { WatchClient } from "./watch-client.ts";

export class Workload implements Actor {
  readonly #history: History;
  readonly #clients: KvClient[] = [];
  readonly #watchers: WatchClient[] = [];

  constructor(cluster: Cluster) {
    const { chance, scenario, verdict } = cluster.world;
    this.#history = new History(verdict);
    const keyCount = chance.trait("keys", [1, 3, 10]);
    const valueBytes = chance.trait("value bytes", [0, 30, 60]);
    const thinkMs = scenario.heartbeatMs * chance.trait("think", [0.5, 1, 3]);
    for (let number = chance.trait("kv clients", [2, 3, 5]); number > 0; number--) {
      this.#clients.push(new KvClient(cluster, this.#history, { number, keyCount, valueBytes, thinkMs }));
    }
    for (let number = chance.trait("watchers", [1, 2]); number > 0; number--) {
      this.#watchers.push(new WatchClient(`w${number}`, cluster, this.#history, scenario.electionMs * 10));
    }
    const compactable = (): number => Math.min(this.#history.floor, ...this.#watchers.map((each) => each.nextRevision));
    const everyMs = scenario.electionMs * chance.trait("compact every", [0, 0.5, 2]);
    if (everyMs > 0) new UpkeepClient(cluster, { everyMs, compactable });
  }

  awaitedToRest(): Awaited | null {
    if (this.#clients.some((each) => each.isWaiting)) return { oracle: "liveness", rule: "calls end", detail: "" };
    const behind = this.#watchers.find((each) => each.nextRevision <= this.#history.floor);
    if (behind === undefined) return null;
    return { oracle: "watches", rule: "watchers catch up once all is well", detail: behind.name };
  }

  verify(): void {
    this.#history.verify();
  }
}
