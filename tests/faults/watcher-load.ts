/**
 * A workload of many `@quorate/client` watchers, with steady writes through the same clients. Each watcher records its
 * events, which are finally checked against the store's history.
 *
 * Keys are `GROUP/KEY`. Most watchers watch one key, a tenth watch a group, and a few watch everything. Most clients
 * know all members and observers. Some know only one observer, so their watchers stay on it through every fault.
 * One client knows only the voters and one only the observers, so each role always has watchers that can fail over.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { WatchRequest, WatchResponse } from "@quorate/api/messages";
import { connect, type Duration, put, type Store, StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import type { SeededRandom } from "@quorate/platform/simulated";
import type { Cluster, ClusterMember } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { send } from "../harness/rpc.ts";

const CLIENTS = 100;
const WATCHERS_PER_CLIENT = 100;
export const WATCHERS: number = CLIENTS * WATCHERS_PER_CLIENT;
const CLIENTS_OF_ONE_OBSERVER = 4;
const GROUPS = 50;
const KEYS_PER_GROUP = 10;
const WRITE_PAUSE_MS = 25;
const WRITE_TIMEOUT: Duration = "5s";
/** Every key gets this value after all other writes. */
const LAST = "last";

export const ROLES = ["voters", "observers"] as const;
export type Role = (typeof ROLES)[number];

interface Watcher {
  /** A key, or a prefix if it is empty or ends with "/". */
  readonly path: string;
  readonly told: string[];
}

interface Change {
  readonly revision: number;
  readonly key: string;
  /** Undefined for a deletion. */
  readonly value: string | undefined;
}

function textOf({ revision, key, value }: Change): string {
  return `${revision} ${key} ${value ?? "deleted"}`;
}

function isPrefix(path: string): boolean {
  return path === "" || path.endsWith("/");
}

function keysOf(group: number): string[] {
  return Array.from({ length: KEYS_PER_GROUP }, (_, key) => `${group}/${key}`);
}

export class WatcherLoad {
  readonly #cluster: Cluster;
  readonly #random: SeededRandom;
  readonly #stores: Store[] = [];
  /** The client that knows only the members of this role. */
  readonly #confined = new Map<Role, Store>();
  readonly #watchers: Watcher[] = [];
  /** The number of watchers whose client knows only this observer. */
  readonly #staying = new Map<ClusterMember, number>();
  readonly #writes = new Set<Promise<void>>();
  /** The acknowledged puts, formatted by {@link textOf}. */
  readonly #acknowledged: string[] = [];
  /** Errors that the injected faults cannot explain. */
  readonly #errors: unknown[] = [];
  #writer: NodeJS.Timeout | undefined;
  #writeCount = 0;
  #unansweredCount = 0;

  /** Begins to watch the store of `cluster`, to which nothing has been written. */
  constructor(cluster: Cluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
    cluster.attach(this);
    const { members, observers } = cluster;
    for (let client = 0; client < CLIENTS; client++) {
      const only = client < CLIENTS_OF_ONE_OBSERVER ? observers[client % observers.length] : undefined;
      if (only !== undefined) this.#staying.set(only, this.stayingAt(only) + WATCHERS_PER_CLIENT);
      const role = ROLES[client - CLIENTS_OF_ONE_OBSERVER];
      const known = role === undefined ? [...members, ...observers] : this.#membersOf(role);
      const urls = (only === undefined ? known : [only]).map(({ clientUrl }) => clientUrl);
      const store = connect(urls, { discover: false });
      this.#stores.push(store);
      if (role !== undefined) this.#confined.set(role, store);
      for (let i = 0; i < WATCHERS_PER_CLIENT; i++) {
        const path = i === 0 && client % 10 === 0 ? "" : i % 10 === 0 ? `${random.below(GROUPS)}/` : this.#someKey();
        this.#watch(store, path).catch((error) => this.#errors.push(error));
      }
    }
  }

  /** How many watchers cannot leave this member. */
  stayingAt(member: ClusterMember): number {
    return this.#staying.get(member) ?? 0;
  }

  /** Returns a member of this role with watchers that, if it fails, can go only to another member of the role. */
  async hostOfConfinedWatchers(role: Role): Promise<ClusterMember> {
    const { header } = await this.#confined.get(role)!.core.cluster.call(methods.status, {});
    for (const member of this.#membersOf(role)) {
      if ((await member.status()).header!.memberId === header!.memberId) return member;
    }
    assert.fail(`none of the ${role} has the ID ${header!.memberId}`);
  }

  beginWrites(): void {
    // A failed write could move a confined client's calls to another member than the one that has its watchers.
    const writers = this.#stores.filter((store) => ![...this.#confined.values()].includes(store));
    this.#writer = setInterval(() => {
      const write = this.#write(this.#random.pick(writers))
        .catch((error) => {
          if (error instanceof StoreError) this.#unansweredCount++;
          else this.#errors.push(error);
        })
        .finally(() => this.#writes.delete(write));
      this.#writes.add(write);
    }, WRITE_PAUSE_MS);
  }

  /**
   * Stops the writes and asserts all invariants. All members must be up. Resolves with a readable summary of the
   * counts.
   */
  async verify(): Promise<string> {
    clearInterval(this.#writer);
    await Promise.all(this.#writes);
    const { members, observers } = this.#cluster;
    await using store = connect(members.map(({ clientUrl }) => clientUrl));
    const lastWrites = Array.from({ length: GROUPS }, (_, group) => this.#put(store, keysOf(group), LAST, "1m"));
    const revision = Math.max(...(await Promise.all(lastWrites)));

    const history = await historyOf(members[0]!, revision);
    assert.equal(new Set(history.map((change) => change.revision)).size, revision - 1, "the history has no gap");
    for (const other of [...members.slice(1), ...observers]) {
      assert.ok(isDeepStrictEqual(await historyOf(other, revision), history), `${other.name} has another history`);
    }
    const stored = new Set(history.map(textOf));
    const lost = this.#acknowledged.filter((text) => !stored.has(text));
    assert.deepEqual(lost, [], "acknowledged writes are lost");
    const puts = history.flatMap(({ key, value }) => (value === undefined || value === LAST ? [] : `${key} ${value}`));
    assert.equal(new Set(puts).size, puts.length, "no write is made twice");

    const eventCount = await this.#verifyWatchers(history);
    const writes = `${this.#writeCount} writes, of which ${this.#unansweredCount} failed or got no answer`;
    return `${writes}; ${revision} revisions; ${eventCount} events told to ${this.#watchers.length} watchers`;
  }

  abandon(): void {
    clearInterval(this.#writer);
    for (const store of this.#stores) void store.close();
  }

  async #verifyWatchers(history: readonly Change[]): Promise<number> {
    let eventCount = 0;
    for (const [path, watchers] of Map.groupBy(this.#watchers, ({ path }) => path)) {
      const due = history.filter(({ key }) => (isPrefix(path) ? key.startsWith(path) : key === path)).map(textOf);
      for (const { told } of watchers) {
        const claim = `a watcher of "${path}" is told "${due.at(-1)}"`;
        await until(claim, () => this.#errors.length > 0 || told.includes(due.at(-1)!));
        assert.deepEqual(this.#errors, []);
        // A write that got no response may still be applied later.
        const judged = told.filter((text) => Number.parseInt(text, 10) <= history.at(-1)!.revision);
        assert.deepEqual(judged, due);
        eventCount += due.length;
      }
    }
    return eventCount;
  }

  async #watch(store: Store, path: string): Promise<void> {
    const told: string[] = [];
    this.#watchers.push({ path, told });
    const watch = isPrefix(path) ? store.watch(path) : store.key(path).watch();
    for await (const event of watch) told.push(textOf(event));
  }

  async #write(store: Store): Promise<void> {
    const random = this.#random;
    const value = `${++this.#writeCount}`;
    const kind = random.below(100);
    if (kind < 80) await this.#put(store, [this.#someKey()], value);
    else if (kind < 90)
      await this.#put(store, [...new Set([this.#someKey(), this.#someKey(), this.#someKey()])], value);
    else if (kind < 99) await store.delete(this.#someKey(), { timeout: WRITE_TIMEOUT });
    else await store.deleteAll(`${random.below(GROUPS)}/`, { timeout: WRITE_TIMEOUT });
  }

  /** Puts this value under all keys in one revision, and resolves with the revision. */
  async #put(store: Store, keys: readonly string[], value: string, timeout: Duration = WRITE_TIMEOUT): Promise<number> {
    const { revision } =
      keys.length === 1
        ? await store.put(keys[0]!, value, { timeout })
        : await store
            .txn()
            .then(...keys.map((key) => put(key, value)))
            .commit({ timeout });
    for (const key of keys) this.#acknowledged.push(textOf({ revision, key, value }));
    return revision;
  }

  #membersOf(role: Role): readonly ClusterMember[] {
    return role === "voters" ? this.#cluster.members : this.#cluster.observers;
  }

  #someKey(): string {
    return `${this.#random.below(GROUPS)}/${this.#random.below(KEYS_PER_GROUP)}`;
  }
}

/** Returns the member's changes up to `lastRevision`, read without the client library under test. */
async function historyOf(member: ClusterMember, lastRevision: number): Promise<Change[]> {
  const changes: Change[] = [];
  const received = ({ events }: WatchResponse): void => {
    for (const { type, kv } of events) {
      const value = type === 0 ? Buffer.from(kv!.value).toString() : undefined;
      changes.push({ revision: kv!.modRevision, key: Buffer.from(kv!.key).toString(), value });
    }
  };
  const call = member.calls.stream("etcdserverpb.Watch/Watch", WatchResponse, received, () => {});
  send(call, WatchRequest, { createRequest: { key: Buffer.of(0), rangeEnd: Buffer.of(0), startRevision: 1 } });
  await until(`${member.name} tells its history`, () => (changes.at(-1)?.revision ?? 0) >= lastRevision);
  call.cancel();
  return changes.filter(({ revision }) => revision <= lastRevision);
}
