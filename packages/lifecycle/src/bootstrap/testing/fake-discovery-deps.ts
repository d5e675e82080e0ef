/**
 * Fake discovery dependencies for tests: in-memory peers, DNS names and a registry. Anything that a test has not added
 * is unreachable. The clock jumps to the next timer when no other work is pending.
 */
import { setImmediate } from "node:timers/promises";
import type { Member } from "@quorate/membership";
import { type Log, type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import type {
  DiscoveryDeps,
  NameService,
  PeerQueries,
  Registry,
  RegistryRow,
  RegistryView,
  RegistryWatch,
  ServiceRecord,
} from "../discovery-deps.ts";

export interface FakePeer {
  readonly clusterId?: bigint;
  readonly members?: readonly Member[];
  readonly cluster?: string;
  readonly downgrade?: boolean;
}

export class FakeDiscoveryDeps implements DiscoveryDeps {
  /** The fake peers, by URL. */
  readonly fakePeers: Map<string, FakePeer> = new Map();
  readonly hosts: Map<string, readonly string[]> = new Map();
  readonly services: Map<string, readonly ServiceRecord[]> = new Map();
  readonly registry: FakeRegistry = new FakeRegistry();
  readonly clock: ManualPlatform = new ManualPlatform();
  readonly timers: ManualPlatform = this.clock;
  readonly warnings: string[] = [];
  /** The fields of every log line. */
  readonly logged: LogFields[] = [];
  /** The requests sent to peers, each as "path url timeoutMs". */
  readonly asked: string[] = [];
  readonly lookedUp: string[] = [];

  readonly log: Log = {
    ...silentLog,
    info: (_message: string, fields: LogFields = {}) => void this.logged.push(fields),
    warn: (message: string, fields: LogFields = {}) => {
      this.logged.push(fields);
      this.warnings.push(message);
    },
  };

  readonly peers: PeerQueries = {
    members: async (urls, timeoutMs) =>
      this.#ask("members", urls, timeoutMs, ({ clusterId, members }) =>
        clusterId === undefined || members === undefined ? null : { clusterId, members },
      ),
    version: async (urls, timeoutMs) =>
      this.#ask("version", urls, timeoutMs, ({ cluster }) => (cluster === undefined ? null : { cluster })),
    downgradeEnabled: async (urls, timeoutMs) =>
      this.#ask("downgrade", urls, timeoutMs, ({ downgrade }) =>
        downgrade === undefined ? null : { isEnabled: downgrade },
      ),
  };

  readonly names: NameService = {
    services: async (name) => {
      const found = this.services.get(name);
      if (found === undefined) throw new Error(`lookup ${name}: no such host`);
      return found;
    },
    addresses: async (host) => {
      if (/^[\d.]+$/.test(host)) return [host];
      this.lookedUp.push(host);
      const found = this.hosts.get(host);
      if (found === undefined) throw new Error(`lookup ${host}: no such host`);
      return found;
    },
  };

  openRegistry(): Registry {
    return this.registry;
  }

  /** Advances the fake clock until `work` settles. */
  async run<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const done = (): void => {
      isDone = true;
    };
    work.then(done, done);
    for (;;) {
      await setImmediate();
      if (isDone) return work;
      this.clock.fireNext(Number.MAX_SAFE_INTEGER);
    }
  }

  #ask<Answer>(path: string, urls: readonly string[], timeoutMs: number, answerOf: (peer: FakePeer) => Answer | null) {
    for (const url of urls) {
      this.asked.push(`${path} ${url} ${timeoutMs}`);
      const answer = answerOf(this.fakePeers.get(url) ?? {});
      if (answer !== null) return { kind: "answered", ...answer } as const;
    }
    return { kind: "unreachable", message: "connect ECONNREFUSED" } as const;
  }
}

/** An in-memory discovery cluster for v3 discovery. Each put creates a revision, and tests can make calls fail. */
export class FakeRegistry implements Registry {
  readonly rows: Map<string, RegistryRow> = new Map();
  revision = 1;
  /** How many of the next calls fail. */
  failures = 0;
  isClosed = false;
  /** Called when a watcher starts to wait for puts. */
  onWait: () => void = () => {};
  #watchers: Set<(row: RegistryRow) => void> = new Set();
  #breakers: Set<(error: Error) => void> = new Set();

  async range(key: string, rangeEnd?: string): Promise<RegistryView> {
    this.#mayFail();
    const isIn = (each: string): boolean => (rangeEnd === undefined ? each === key : each >= key && each < rangeEnd);
    return { revision: this.revision, rows: [...this.rows.values()].filter((row) => isIn(row.key)) };
  }

  async put(key: string, value: string): Promise<void> {
    this.#mayFail();
    this.revision++;
    const row = { key, value, createRevision: this.rows.get(key)?.createRevision ?? this.revision };
    this.rows.set(key, row);
    for (const tell of this.#watchers) tell(row);
  }

  watch(key: string, rangeEnd: string, fromRevision: number): RegistryWatch {
    let queue = [...this.rows.values()].filter(
      (row) => row.key >= key && row.key < rangeEnd && row.createRevision >= fromRevision,
    );
    let wake = (): void => {};
    let broken: Error | null = null;
    const tell = (row: RegistryRow): void => {
      queue.push(row);
      wake();
    };
    const fail = (error: Error): void => {
      broken = error;
      wake();
    };
    this.#watchers.add(tell);
    this.#breakers.add(fail);
    return {
      next: async () => {
        if (queue.length === 0) {
          const woken = new Promise<void>((resolve) => {
            wake = resolve;
          });
          this.onWait();
          if (queue.length === 0 && broken === null) await woken;
        }
        if (broken !== null) throw broken;
        const rows = queue;
        queue = [];
        return rows;
      },
      cancel: () => {
        this.#watchers.delete(tell);
        this.#breakers.delete(fail);
      },
    };
  }

  breakWatches(): void {
    for (const fail of this.#breakers) fail(new Error("the watch broke"));
  }

  get watchCount(): number {
    return this.#watchers.size;
  }

  close(): void {
    this.isClosed = true;
  }

  #mayFail(): void {
    if (this.failures > 0) {
      this.failures--;
      throw new Error("connect ECONNREFUSED");
    }
  }
}
